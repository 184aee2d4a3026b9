{{- if (.Values.restore).recoveryKeySecret }}
{{- $namespace := .Release.Namespace }}
{{- $pod := printf "meridian-%s-1" .Values.region }}
{{- if not (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s" $pod)) }}
# The claim that the StatefulSet would create for node 1. It isn't a hook, which Helm would delete
# before the next attempt.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $pod }}
  namespace: {{ quote $namespace }}
  labels: {app.kubernetes.io/name: meridian, app.kubernetes.io/instance: {{ .Values.region }}}
  annotations:
    helm.sh/resource-policy: keep
spec:
  {{- include "_meridian.claimSpec" .Values.nodes.storage | nindent 2 }}
{{- end }}
---
# Runs in place of node 1. The other nodes keep running, so that the command can refuse if one of
# them still has data.
apiVersion: batch/v1
kind: Job
metadata:
  name: restore-{{ .Values.region }}
  namespace: {{ quote $namespace }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  # The first attempts fail if node 1 is still stopping.
  backoffLimit: 3
  ttlSecondsAfterFinished: 86400
  template:
    {{- /* For the network policies. Without the Region's label, no Service sends requests here. */}}
    {{- $labels := dict "app.kubernetes.io/name" "meridian" "meridian/restores" .Values.region }}
    {{- include "_meridian.nodeMetadata" (list . $labels) }}
    spec:
      automountServiceAccountToken: false
      restartPolicy: Never
      {{- include "_meridian.pod" (list . "nodes") | nindent 6 }}
      {{- with .Values.nodes.affinity }}
      {{- toYaml (dict "affinity" .) | nindent 6 }}
      {{- end }}
      initContainers:
        {{- include "_meridian.unpack" . | replace "$(POD)" $pod | nindent 8 }}
      containers:
        - name: restore
          image: {{ include "_meridian.image" . }}
          args:
            - node
            - restore
            - --config=/etc/meridian/meridian.toml
            - --recovery-key=/recovery/recovery.key
            - --yes
            {{- range .Values.restore.arguments }}
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "_meridian.nodeEnv" . | nindent 12 }}
          resources:
            {{- toYaml .Values.nodes.resources | nindent 12 }}
          {{- include "_meridian.containerSecurity" . | nindent 10 }}
          volumeMounts:
            {{- include "_meridian.nodeMounts" . | nindent 12 }}
            - {name: recovery, mountPath: /recovery, readOnly: true}
      volumes:
        {{- include "_meridian.nodeVolumes" . | nindent 8 }}
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $pod }}}
        - name: recovery
          secret:
            secretName: {{ quote .Values.restore.recoveryKeySecret }}
            items: [{key: recovery.key, path: recovery.key}]
            defaultMode: 0440
{{- include "_meridian.regionPolicy" (list . (printf "restore-%s" .Values.region) $labels) }}
{{- end }}
