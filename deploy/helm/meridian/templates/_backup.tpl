{{/*
The section `backup` of the values, as JSON. `helm upgrade --reuse-values` leaves it out if the
release was installed with a chart that didn't have it.
*/}}
{{- define "_meridian.backup" -}}
{{ mergeOverwrite (dict "bucket" dict) (.Values.backup | default dict) | toJson }}
{{- end }}

{{/* Not empty if the values name a bucket or a volume claim. */}}
{{- define "_meridian.hasBackupPlace" -}}
{{- $backup := include "_meridian.backup" . | fromJson -}}
{{ or $backup.bucket.name $backup.existingClaim "" }}
{{- end }}

{{/*
A node's backup settings. They are variables instead of lines in the Secrets, so that an upgrade or
a rollback of the Region's release changes them together with the volumes that they refer to.
*/}}
{{- define "_meridian.backupEnv" -}}
{{- $backup := include "_meridian.backup" . | fromJson }}
{{- $settings := dict }}
{{- if $backup.bucket.name }}
  {{- $_ := set $settings "S3__ENDPOINT" $backup.bucket.endpoint }}
  {{- $inEndpoint := regexFind "[a-z]+(-[a-z]+)+-[0-9]+[.]amazonaws" $backup.bucket.endpoint | trimSuffix ".amazonaws" }}
  {{- $_ = set $settings "S3__REGION" (or $backup.bucket.region $inEndpoint "us-east-1") }}
  {{- $_ = set $settings "S3__BUCKET" $backup.bucket.name }}
  {{- $_ = set $settings "S3__PREFIX" ($backup.bucket.prefix | default "") }}
  {{- if $backup.bucket.credentialsSecret }}
    {{- $_ = set $settings "S3__CREDENTIALS_FILE" "/bucket/credentials" }}
    {{- if hasPrefix "https:" $backup.bucket.endpoint }}
      {{- $_ = set $settings "S3__CA" "/bucket/ca.pem" }}
    {{- end }}
  {{- else if not (contains "MERIDIAN_BACKUP__S3__METADATA_CREDENTIALS" (toJson .Values.nodes.env)) }}
    {{- /* EKS Pod Identity needs this. A web identity token takes precedence. */}}
    {{- $_ = set $settings "S3__METADATA_CREDENTIALS" true }}
  {{- end }}
{{- end }}
{{- if $backup.existingClaim }}
  {{- $_ := set $settings "DIRECTORY" "/backups" }}
{{- end }}
{{- if kindIs "slice" $backup.regions }}
  {{- $_ := set $settings "REGIONS" (without $backup.regions .Values.region) }}
{{- end }}
{{- if $backup.recoveryKey }}
  {{- $_ := set $settings "RECOVERY_KEY" "/recovery-public/recovery.pub" }}
{{- end }}
{{- if kindIs "bool" $backup.withRootKey }}
  {{- $_ := set $settings "WITH_ROOT_KEY" $backup.withRootKey }}
{{- else if $backup.recoveryKey }}
  {{- $_ := set $settings "WITH_ROOT_KEY" true }}
{{- end }}
{{- /* As JSON, because a node would take a name such as 2027 for a number. */}}
{{- range $name, $value := $settings }}
- {name: MERIDIAN_BACKUP__{{ $name }}, value: {{ toJson $value | quote }}}
{{- end }}
{{- end }}

{{/*
The metadata of a node's pod, from where a volume takes the public recovery key. Takes the root
context and the pod's labels.
*/}}
{{- define "_meridian.nodeMetadata" -}}
{{- $values := (first .).Values }}
{{- $annotations := dict }}
{{- with ($values.backup).recoveryKey }}
  {{- $_ := set $annotations "meridian-recovery-key" (nospace .) }}
{{- end }}
{{- include "_meridian.podMetadata" (dict "section" $values.nodes "labels" (last .) "annotations" $annotations) }}
{{- end }}

{{- define "_meridian.backupMounts" -}}
{{- $backup := include "_meridian.backup" . | fromJson }}
{{- if $backup.bucket.credentialsSecret }}
- {name: bucket, mountPath: /bucket, readOnly: true}
{{- end }}
{{- if $backup.existingClaim }}
- {name: backups, mountPath: /backups}
{{- end }}
{{- if $backup.recoveryKey }}
- {name: recovery-public, mountPath: /recovery-public, readOnly: true}
{{- end }}
{{- end }}

{{- define "_meridian.backupVolumes" -}}
{{- $backup := include "_meridian.backup" . | fromJson }}
{{- if $backup.bucket.credentialsSecret }}
- name: bucket
  secret: {secretName: {{ quote $backup.bucket.credentialsSecret }}, defaultMode: 0440}
{{- end }}
{{- with $backup.existingClaim }}
- name: backups
  persistentVolumeClaim: {claimName: {{ quote . }}}
{{- end }}
{{- if $backup.recoveryKey }}
- name: recovery-public
  downwardAPI:
    items:
      - path: recovery.pub
        fieldRef: {fieldPath: "metadata.annotations['meridian-recovery-key']"}
{{- end }}
{{- end }}
