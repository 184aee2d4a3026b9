{{- define "_meridian.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The host name of a node, with the placeholders of `deployment init --address`. */}}
{{- define "_meridian.hostPattern" -}}
{{ .Values.multiCluster.nodeHost | default "meridian-{region}-{node}.meridian-nodes" }}
{{- end }}

{{/* The host name of one node. Takes the root context, the Region and the node's number. */}}
{{- define "_meridian.host" -}}
{{- $pattern := include "_meridian.hostPattern" (first .) -}}
{{ $pattern | replace "{region}" (index . 1) | replace "{node}" (toString (index . 2)) }}
{{- end }}

{{/*
Not empty if this release runs the init job. The job can't see the Secrets in other Kubernetes
clusters, so with several clusters it runs only next to the existing CA, or on request.
*/}}
{{- define "_meridian.runsInit" -}}
{{- if not .Values.region -}}
{{- if or (not .Values.multiCluster.nodeHost) .Values.multiCluster.createKeys -}}
true
{{- else if lookup "v1" "Secret" .Release.Namespace "meridian-ca" -}}
true
{{- end -}}
{{- end -}}
{{- end }}

{{- define "_meridian.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The variables that nodes and the witness share, followed by a section's `env`. */}}
{{- define "_meridian.env" -}}
- {name: MERIDIAN_MONITORING__LISTEN, value: "0.0.0.0:7900"}
{{- $names := list }}
{{- range .env }}{{ $names = append $names .name }}{{ end }}
{{- if not (has "MERIDIAN_LOG__FORMAT" $names) }}
- {name: MERIDIAN_LOG__FORMAT, value: json}
{{- end }}
{{- with .env }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "_meridian.unpack" -}}
# Gives the pod only its own files, with the permissions that a root key needs.
- name: unpack
  image: {{ include "_meridian.image" . }}
  args: [kubernetes, unpack, --secret=/secret, --pod=$(POD), --directory=/etc/meridian]
  env:
    - name: POD
      valueFrom: {fieldRef: {fieldPath: metadata.name}}
  {{- include "_meridian.containerSecurity" . | nindent 2 }}
  volumeMounts:
    - {name: secret, mountPath: /secret, readOnly: true}
    - {name: config, mountPath: /etc/meridian}
{{- end }}

{{/* The passphrase of the root keys, as a volume and as its mount. */}}
{{- define "_meridian.passphraseVolume" -}}
- name: passphrase
  secret:
    secretName: {{ quote .Values.passphraseSecret }}
    items: [{key: passphrase, path: passphrase}]
    defaultMode: 0440
{{- end }}

{{- define "_meridian.passphraseMount" -}}
- {name: passphrase, mountPath: /seal, readOnly: true}
{{- end }}

{{- define "_meridian.probes" -}}
startupProbe:
  httpGet: {path: /healthz, port: monitoring}
  periodSeconds: 2
  failureThreshold: 300
# Not /readyz, because a restart doesn't help a node that is sealed or has no leader.
livenessProbe:
  httpGet: {path: /healthz, port: monitoring}
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: monitoring}
  periodSeconds: 2
  timeoutSeconds: 2
{{- end }}

{{/* The volume claim of a StatefulSet. Takes the root context and a section's `storage`. */}}
{{- define "_meridian.claim" -}}
{{- $root := first . -}}
{{- $name := printf "meridian-%s" $root.Values.region -}}
{{- $existing := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name -}}
- metadata:
    name: data
    {{- /* In a StatefulSet that Helm has taken over, kustomize may have added immutable labels. */}}
    {{- range dig "spec" "volumeClaimTemplates" list $existing }}
    {{- with .metadata.labels }}
    labels: {{ toJson . }}
    {{- end }}
    {{- end }}
  spec:
    {{- include "_meridian.claimSpec" (last .) | nindent 4 }}
{{- end }}

{{- define "_meridian.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ .size }}}
{{- end }}

{{/*
Tells apart the objects of several dependencies in one release. It's empty unless this chart is a
dependency.
*/}}
{{- define "_meridian.dependency" -}}
{{ ternary "" (dir .Template.BasePath) .Chart.IsRoot }}
{{- end }}

{{/* The metadata of a StatefulSet. */}}
{{- define "_meridian.statefulSetMetadata" -}}
{name: meridian-{{ .Values.region }}, namespace: {{ quote .Release.Namespace }}
{{- with include "_meridian.dependency" . }}, annotations: {meridian/dependency: {{ quote . }}}{{ end }}}
{{- end }}

{{/* What a node's container shares with the job that restores it: variables, mounts and volumes. */}}
{{- define "_meridian.nodeEnv" -}}
{{- $gateways := list "meridian-gateways" }}
{{- range .Values.multiCluster.gateways }}{{ $gateways = append $gateways (quote .) }}{{ end -}}
# Use a subdirectory, because the node must own it and root owns the volume.
- {name: MERIDIAN_NODE__DATA_DIR, value: /var/lib/meridian/data}
- {name: MERIDIAN_API__TRUSTED_GATEWAYS, value: {{ printf "[%s]" (join ", " $gateways) | quote }}}
{{- if .Values.passphraseSecret }}
- {name: MERIDIAN_SEAL__KIND, value: passphrase}
- {name: MERIDIAN_SEAL__PASSPHRASE_FILE, value: /seal/passphrase}
{{- end }}
{{- include "_meridian.backupEnv" . }}
{{ include "_meridian.env" .Values.nodes }}
{{- end }}

{{- define "_meridian.nodeMounts" -}}
- {name: config, mountPath: /etc/meridian}
- {name: data, mountPath: /var/lib/meridian}
{{- if .Values.passphraseSecret }}
{{ include "_meridian.passphraseMount" . }}
{{- end }}
{{- include "_meridian.backupMounts" . }}
{{- include "_meridian.moreItems" (list 0 .Values.nodes.extraVolumeMounts) }}
{{- end }}

{{- define "_meridian.nodeVolumes" -}}
- name: secret
  secret: {secretName: meridian-{{ .Values.region }}, defaultMode: 0440}
- name: config
  emptyDir: {medium: Memory, sizeLimit: 16Mi}
{{- if .Values.passphraseSecret }}
{{ include "_meridian.passphraseVolume" . }}
{{- end }}
{{- include "_meridian.backupVolumes" . }}
{{- include "_meridian.moreItems" (list 0 .Values.nodes.extraVolumes) }}
{{- end }}
