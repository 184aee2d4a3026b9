{{- /*
Refuses values with which backups would fail, or would be deleted together with the namespace. As in
checks.yaml, `lookup` finds nothing during `helm template`. The init job then still refuses a new
deployment that has one Region and no place for its backups.
*/ -}}
{{- $namespace := .Release.Namespace }}
{{- $region := .Values.region }}
{{- $isRegion := and $region (ne $region "witness") }}
{{- $backup := include "_meridian.backup" . | fromJson }}
{{- $secrets := lookup "v1" "Secret" $namespace "" }}

{{- if and $backup.bucket.name $backup.existingClaim }}
  {{- fail "Set either backup.bucket or backup.existingClaim, not both." }}
{{- end }}
{{- /* Otherwise every backup would fail, because the image has neither credentials nor CAs. */}}
{{- if and $backup.bucket.name (not $backup.bucket.credentialsSecret) }}
  {{- if not (include "_meridian.account" (list . "nodes") | fromJson).name }}
    {{- fail "backup.bucket needs backup.bucket.credentialsSecret, or a nodes.serviceAccount that has a role for the bucket." }}
  {{- end }}
  {{- $hasCAs := regexMatch `"(SSL_CERT_(FILE|DIR)|MERIDIAN_BACKUP__S3__CA)"` (toJson .Values.nodes.env) }}
  {{- range .Values.nodes.extraVolumeMounts }}
    {{- $hasCAs = or $hasCAs (hasPrefix "/etc/ssl" .mountPath) }}
  {{- end }}
  {{- if and (hasPrefix "https:" $backup.bucket.endpoint) (not $hasCAs) }}
    {{- fail "The nodes have no CAs to verify backup.bucket with. Put yours into a ConfigMap named cas, and add these values to `nodes`:\n\n  extraVolumes: [{name: cas, configMap: {name: cas}}]\n  extraVolumeMounts: [{name: cas, mountPath: /etc/ssl/certs}]" }}
  {{- end }}
{{- end }}
{{- range $backup.regions }}
  {{- if not (has . $.Values.regions) }}
    {{- fail (printf "backup.regions lists %s, but regions doesn't." .) }}
  {{- end }}
{{- end }}

{{- /* Not in the schema, whose error would quote a private key. */}}
{{- with $backup.recoveryKey | default "" | nospace }}
  {{- if or (not (regexMatch "^meridian-recovery-public-1-[0-9a-f]+$" .)) (ne (len .) 2467) }}
    {{- fail "backup.recoveryKey must be the whole text of the file recovery.pub, which `meridian backup create-recovery-key recovery.key` creates." }}
  {{- end }}
{{- end }}

{{- /* The nodes would go back to the recovery key in meridian-ca, and nobody would have a copy. */}}
{{- if and $isRegion (not $backup.recoveryKey) }}
  {{- $nodes := lookup "apps/v1" "StatefulSet" $namespace (printf "meridian-%s" $region) }}
  {{- if dig "spec" "template" "metadata" "annotations" "meridian-recovery-key" "" $nodes }}
    {{- fail (printf "backup.recoveryKey must stay set, or your recovery key wouldn't open new backups of %s." $region) }}
  {{- end }}
{{- end }}

{{- /*
Without these checks, the pods would wait for their volumes forever, or every backup would fail. A
parent chart may be about to create the Secret or the claim.
*/}}
{{- $usesBackups := and $secrets (or $isRegion (include "_meridian.runsInit" .)) }}
{{- if and $usesBackups $backup.bucket.credentialsSecret .Chart.IsRoot }}
  {{- $files := (lookup "v1" "Secret" $namespace $backup.bucket.credentialsSecret).data | default dict }}
  {{- range hasPrefix "https:" $backup.bucket.endpoint | ternary (list "credentials" "ca.pem") (list "credentials") }}
    {{- if not (hasKey $files .) }}
      {{- fail (printf "backup.bucket.credentialsSecret is %s, but there is no such Secret with the key `%s` in the namespace %s." $backup.bucket.credentialsSecret . $namespace) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $claim := dict }}
{{- if and $usesBackups $backup.existingClaim }}
  {{- $claim = lookup "v1" "PersistentVolumeClaim" $namespace $backup.existingClaim }}
  {{- if and (or $claim .Chart.IsRoot) (not (has "ReadWriteMany" (dig "spec" "accessModes" list $claim))) }}
    {{- fail (printf "backup.existingClaim is %s, but there is no such claim with the access mode ReadWriteMany in the namespace %s." $backup.existingClaim $namespace) }}
  {{- end }}
{{- end }}
{{- /* Otherwise the nodes would start without their data, although the operator wanted a restore. */}}
{{- if and (.Values.restore).arguments (not .Values.restore.recoveryKeySecret) }}
  {{- fail "restore.arguments needs restore.recoveryKeySecret." }}
{{- end }}
{{- with (.Values.restore).recoveryKeySecret }}
  {{- if not $isRegion }}
    {{- fail "restore.recoveryKeySecret works only in a Region's release." }}
  {{- end }}
  {{- if and $secrets (not (hasKey ((lookup "v1" "Secret" $namespace .).data | default dict) "recovery.key")) }}
    {{- fail (printf "restore.recoveryKeySecret is %s, but there is no such Secret with the key `recovery.key` in the namespace %s." . $namespace) }}
  {{- end }}
{{- end }}

{{- /*
A new deployment must survive the deletion of its namespace, which takes the volumes and the Secrets
with it. Regions in separate Kubernetes clusters do that by storing each other's backups.
*/}}
{{- $isNew := and $secrets (include "_meridian.runsInit" .) }}
{{- range $secrets.items }}
  {{- if eq (dig "metadata" "labels" "app.kubernetes.io/managed-by" "" .) "meridian" }}
    {{- $isNew = false }}
  {{- end }}
{{- end }}
{{- if and $isNew (not .Values.dangerTestDeployment) }}
  {{- $receivers := kindIs "slice" $backup.regions | ternary $backup.regions .Values.regions }}
  {{- $isSpread := and .Values.multiCluster.nodeHost (gt (len $receivers) 1) }}
  {{- $advice := "The installation steps in docs/operation/kubernetes.md show how. If the deployment will only hold test data, set dangerTestDeployment=true instead of passphraseSecret." }}
  {{- if not (or $isSpread (include "_meridian.hasBackupPlace" .)) }}
    {{- fail (printf "Deleting this namespace would destroy all your keys, because no backup would be stored outside it. Set backup.bucket or backup.existingClaim, and backup.recoveryKey. %s" $advice) }}
  {{- end }}
  {{- if not $backup.recoveryKey }}
    {{- fail (printf "Deleting this namespace would destroy the only key that opens your backups. Run `meridian backup create-recovery-key recovery.key`, and set backup.recoveryKey to the text of recovery.pub. %s" $advice) }}
  {{- end }}
  {{- if $claim }}
    {{- $policy := "" }}
    {{- if $claim.spec.volumeName }}
      {{- $policy = dig "spec" "persistentVolumeReclaimPolicy" "" (lookup "v1" "PersistentVolume" "" $claim.spec.volumeName) }}
    {{- else if $claim.spec.storageClassName }}
      {{- $policy = (lookup "storage.k8s.io/v1" "StorageClass" "" $claim.spec.storageClassName).reclaimPolicy | default "" }}
    {{- end }}
    {{- if has $policy (list "Delete" "Recycle") }}
      {{- fail (printf "Deleting this namespace would delete the backups in %s too. Give its volume the reclaim policy Retain." $backup.existingClaim) }}
    {{- end }}
  {{- end }}
{{- end }}
