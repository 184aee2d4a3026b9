{{- if and .Values.region (ne .Values.region "witness") }}
{{- $name := printf "meridian-%s" .Values.region }}
{{- $metadata := printf "{name: %s, namespace: %q}" $name .Release.Namespace }}
{{- $labels := dict "app.kubernetes.io/name" "meridian" "app.kubernetes.io/instance" .Values.region }}
{{- /* During a restore, the job in restore.yaml has the volume of node 1. */}}
{{- $stopped := (.Values.restore).recoveryKeySecret | empty | ternary 0 1 }}
apiVersion: v1
kind: Service
metadata: {{ $metadata }}
spec:
  selector: {{ toJson $labels }}
  ports:
    - {name: https, port: 7600, targetPort: api}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ $metadata }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ toJson $labels }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ include "_meridian.statefulSetMetadata" . }}
spec:
  serviceName: meridian-nodes
  replicas: {{ sub .Values.nodesPerRegion $stopped }}
  # The pod's ordinal is its node ID.
  ordinals: {start: {{ add1 $stopped }}}
  # No node is ready until a majority is running.
  podManagementPolicy: Parallel
  # A rolling update of parallel pods deletes one even while another isn't ready, which costs the
  # Region its majority. restart-nodes.sh replaces the pods instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    {{- include "_meridian.nodeMetadata" (list . $labels) }}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      {{- include "_meridian.pod" (list . "nodes") | nindent 6 }}
      {{- include "_meridian.spreading" (list .Values.nodes $labels) | nindent 6 }}
      initContainers:
        {{- include "_meridian.unpack" . | nindent 8 }}
      containers:
        - name: node
          image: {{ include "_meridian.image" . }}
          args: [node, --config=/etc/meridian/meridian.toml]
          env:
            {{- include "_meridian.nodeEnv" . | nindent 12 }}
          ports:
            - {name: api, containerPort: 7600}
            - {name: peer, containerPort: 7700}
            - {name: monitoring, containerPort: 7900}
          {{- include "_meridian.probes" . | nindent 10 }}
          # The Service needs a moment to stop sending new connections.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            {{- toYaml .Values.nodes.resources | nindent 12 }}
          {{- include "_meridian.containerSecurity" . | nindent 10 }}
          volumeMounts:
            {{- include "_meridian.nodeMounts" . | nindent 12 }}
      volumes:
        {{- include "_meridian.nodeVolumes" . | nindent 8 }}
  volumeClaimTemplates:
    {{- include "_meridian.claim" (list . .Values.nodes.storage) | nindent 4 }}
{{- include "_meridian.regionPolicy" (list . $name $labels) }}
{{- end }}
