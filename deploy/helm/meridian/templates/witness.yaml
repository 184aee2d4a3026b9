{{- if eq .Values.region "witness" }}
# The witness for automatic failover. It has the same name label as the nodes, so their headless
# service, their network policy and restart-nodes.sh cover it too.
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ include "_meridian.statefulSetMetadata" . }}
spec:
  serviceName: meridian-nodes
  replicas: 1
  # The pod's ordinal is its node ID.
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: meridian, app.kubernetes.io/instance: witness}
  template:
    {{- $labels := dict "app.kubernetes.io/name" "meridian" "app.kubernetes.io/instance" "witness" }}
    {{- include "_meridian.podMetadata" (dict "section" .Values.witness "labels" $labels) }}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      {{- include "_meridian.pod" (list . "witness") | nindent 6 }}
      {{- with .Values.witness.affinity }}
      {{- toYaml (dict "affinity" .) | nindent 6 }}
      {{- else }}
      # There is no takeover if the witness is lost together with a Region. If you have a third
      # zone, pin the witness to it with a nodeSelector.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: meridian}
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: meridian}
      {{- end }}
      initContainers:
        {{- include "_meridian.unpack" . | nindent 8 }}
      containers:
        - name: witness
          image: {{ include "_meridian.image" . }}
          args: [witness, --config=/etc/meridian/witness.toml]
          env:
            # Use a subdirectory, because the witness must own it and root owns the volume.
            - {name: MERIDIAN_WITNESS__DATA_DIR, value: /var/lib/meridian/data}
            {{- include "_meridian.env" .Values.witness | nindent 12 }}
          ports:
            - {name: peer, containerPort: 7700}
            - {name: monitoring, containerPort: 7900}
          {{- include "_meridian.probes" . | nindent 10 }}
          resources:
            {{- toYaml .Values.witness.resources | nindent 12 }}
          {{- include "_meridian.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /etc/meridian}
            - {name: data, mountPath: /var/lib/meridian}
            {{- include "_meridian.moreItems" (list 12 .Values.witness.extraVolumeMounts) }}
      volumes:
        - name: secret
          secret: {secretName: meridian-meridian-witness-1, defaultMode: 0440}
        - name: config
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        {{- include "_meridian.moreItems" (list 8 .Values.witness.extraVolumes) }}
  volumeClaimTemplates:
    {{- include "_meridian.claim" (list . .Values.witness.storage) | nindent 4 }}
{{- end }}
