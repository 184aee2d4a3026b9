{{- /*
The shared release creates the service accounts, so that all Regions can use one name. Each kind of
pod has its own account, because only the nodes should get a role for the buckets. The init job's
account is a hook in init.yaml.
*/ -}}
{{- $namespace := .Release.Namespace }}
{{- $created := dict }}
{{- range $section := list "init" "nodes" "witness" "gateway" }}
{{- $account := include "_meridian.account" (list $ $section) | fromJson }}
{{- if and $account.annotations (not $account.create) }}
  {{- fail (printf "%s.serviceAccount.annotations needs %s.serviceAccount.create=true." $section $section) }}
{{- end }}
{{- /* Any pod without an account would otherwise get the job's access to Secrets. */}}
{{- if and (eq $section "init") (has $account.name (list "" "default")) }}
  {{- fail "The init job needs its own service account. Set init.serviceAccount.name." }}
{{- end }}
{{- /* Helm deletes the init job's account after the job, and can't create an account twice. */}}
{{- if or (and $account.create (hasKey $created $account.name)) (eq (get $created $account.name) "init") }}
  {{- fail (printf "%s.serviceAccount.name is %s, but the chart creates that account for %s." $section $account.name (get $created $account.name)) }}
{{- end }}
{{- if $account.create }}
{{- $_ := set $created $account.name $section }}
{{- if and (not $.Values.region) (ne $section "init") }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $account.name }}
  namespace: {{ quote $namespace }}
  annotations:
    {{- /* Regions that still run couldn't replace a pod without their account. */}}
    {{- if ne $section "gateway" }}
    helm.sh/resource-policy: keep
    {{- end }}
    {{- range $name, $value := $account.annotations }}
    {{ toJson $name }}: {{ toJson $value }}
    {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
{{- end }}

{{- /* Without its account, a pod that is restarted wouldn't come back. */}}
{{- if and .Values.region .Chart.IsRoot (lookup "v1" "Secret" $namespace "") }}
  {{- $section := eq .Values.region "witness" | ternary "witness" "nodes" }}
  {{- with (include "_meridian.account" (list . $section) | fromJson).name }}
    {{- if not (lookup "v1" "ServiceAccount" $namespace .) }}
      {{- fail (printf "The service account %s doesn't exist. Create it, or upgrade the shared release with %s.serviceAccount.create=true first." . $section) }}
    {{- end }}
  {{- end }}
{{- end }}
