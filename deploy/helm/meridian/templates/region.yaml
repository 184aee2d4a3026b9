{{- if and .Values.region (ne .Values.region "witness") }}
{{- $name := printf "meridian-%s" .Values.region }}
{{- $metadata := printf "{name: %s, namespace: %q}" $name .Release.Namespace }}
{{- $labels := printf "{app.kubernetes.io/name: meridian, app.kubernetes.io/instance: %s}" .Values.region }}
{{- $gateways := list "meridian-gateways" }}
{{- range .Values.multiCluster.gateways }}{{ $gateways = append $gateways (quote .) }}{{ end }}
apiVersion: v1
kind: Service
metadata: {{ $metadata }}
spec:
  selector: {{ $labels }}
  ports:
    - {name: https, port: 7600, targetPort: api}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ $metadata }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ $metadata }}
spec:
  serviceName: meridian-nodes
  replicas: {{ .Values.nodesPerRegion }}
  # The pod's ordinal is its node ID.
  ordinals: {start: 1}
  # No node is ready until a majority is running.
  podManagementPolicy: Parallel
  # A rolling update of parallel pods deletes one even while another isn't ready, which costs the
  # Region its majority. restart-nodes.sh replaces the pods instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      {{- include "meridian.podWithVolumes" (list . .Values.nodes) | nindent 6 }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ $labels }}
      initContainers:
        {{- include "meridian.unpack" . | nindent 8 }}
      containers:
        - name: node
          image: {{ include "meridian.image" . }}
          args: [node, --config=/etc/meridian/meridian.toml]
          env:
            # Use a subdirectory, because the node must own it and root owns the volume.
            - {name: MERIDIAN_NODE__DATA_DIR, value: /var/lib/meridian/data}
            - {name: MERIDIAN_API__TRUSTED_GATEWAYS, value: {{ printf "[%s]" (join ", " $gateways) | quote }}}
            {{- if .Values.passphraseSecret }}
            - {name: MERIDIAN_SEAL__KIND, value: passphrase}
            - {name: MERIDIAN_SEAL__PASSPHRASE_FILE, value: /seal/passphrase}
            {{- end }}
            {{- include "meridian.env" .Values.nodes | nindent 12 }}
          ports:
            - {name: api, containerPort: 7600}
            - {name: peer, containerPort: 7700}
            - {name: monitoring, containerPort: 7900}
          {{- include "meridian.probes" . | nindent 10 }}
          # The Service needs a moment to stop sending new connections.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            {{- toYaml .Values.nodes.resources | nindent 12 }}
          {{- include "meridian.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /etc/meridian}
            - {name: data, mountPath: /var/lib/meridian}
            {{- if .Values.passphraseSecret }}
            {{- include "meridian.passphraseMount" . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secret
          secret: {secretName: {{ $name }}, defaultMode: 0440}
        - name: config
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        {{- if .Values.passphraseSecret }}
        {{- include "meridian.passphraseVolume" . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    {{- include "meridian.claim" (list . .Values.nodes.storage) | nindent 4 }}
{{- end }}
