{{/*
The parts of a pod that come from the values. `section` is one of nodes, witness, gateway and init.
Any of its values may be missing, because `helm upgrade --reuse-values` keeps an older chart's defaults.
*/}}

{{/* Takes the section's values, and the chart's own labels and annotations. */}}
{{- define "_meridian.podMetadata" -}}
{{- $fields := dict "labels" (merge (dict) (.labels | default dict) (.section.podLabels | default dict)) }}
{{- $_ := set $fields "annotations" (merge (dict) (.annotations | default dict) (.section.podAnnotations | default dict)) }}
{{- if or $fields.labels $fields.annotations }}
    metadata:
  {{- range $field := list "labels" "annotations" }}
    {{- with get $fields $field }}
      {{ $field }}:
      {{- range $name, $value := . }}
        {{ toJson $name }}: {{ toJson $value }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* A section's service account, as JSON with all defaults. Takes the root context and the section's name. */}}
{{- define "_meridian.account" -}}
{{- $section := last . }}
{{- $account := dict "create" (eq $section "init") "name" "" "annotations" dict }}
{{- range $field, $value := (get (first .).Values $section).serviceAccount }}
  {{- $_ := set $account $field $value }}
{{- end }}
{{- if and $account.create (not $account.name) }}
  {{- $_ := set $account "name" (printf "meridian-%s" $section) }}
{{- end }}
{{- toJson $account }}
{{- end }}

{{/* The fields of a pod's spec. Takes the root context and the section's name. */}}
{{- define "_meridian.pod" -}}
{{- $root := first . }}
{{- $section := get $root.Values (last .) -}}
enableServiceLinks: false
{{- with (include "_meridian.account" . | fromJson).name }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with $root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $section $field }}
{{ toYaml (dict $field .) }}
{{- end }}
{{- end }}
{{- $security := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not (include "_meridian.clusterAssignsIds" $root) }}
  {{- $_ := merge $security (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) }}
{{- end }}
{{- if ne (last .) "gateway" }}
  {{- $_ := set $security "fsGroupChangePolicy" "OnRootMismatch" }}
{{- end }}
{{- range $field, $value := $root.Values.podSecurityContext }}
  {{- $_ := set $security $field $value }}
{{- end }}
{{ toYaml (dict "securityContext" $security) }}
{{- end }}

{{/*
Not empty on OpenShift, which gives each namespace its own user and group IDs and refuses others.
Nodes that it already lets run as the image's user stay with that user, who owns their files.
*/}}
{{- define "_meridian.clusterAssignsIds" -}}
{{- $assigns := .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- if $assigns }}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
    {{- $user := dig "spec" "template" "spec" "securityContext" "runAsUser" 0 . | int }}
    {{- $isRefused := and .spec.replicas (not (dig "status" "replicas" 0 .)) }}
    {{- if and (eq (toString .spec.serviceName) "meridian-nodes") (eq $user 65532) (not $isRefused) }}
      {{- $assigns = false }}
    {{- end }}
  {{- end }}
{{- end }}
{{- ternary "true" "" $assigns }}
{{- end }}

{{/*
Spreads the pods with these labels over machines and zones. Takes the section's values and the labels.

Zones are an anti-affinity rather than a second constraint. The scheduler ignores all constraints on
a machine that lacks the label of one, so a cluster without zones would lose the spreading over machines.
*/}}
{{- define "_meridian.spreading" -}}
{{- $section := first . }}
{{- $selector := dict "matchLabels" (last .) }}
{{- $machines := dict "topologyKey" "kubernetes.io/hostname" "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway" }}
{{- $constraints := list }}
{{- range $section.topologySpreadConstraints | default (list $machines) }}
  {{- $constraints = append $constraints (set (deepCopy .) "labelSelector" (dig "labelSelector" $selector .)) }}
{{- end }}
{{- toYaml (dict "topologySpreadConstraints" $constraints) }}
{{- $affinity := deepCopy ($section.affinity | default dict) }}
{{- if not (or $section.topologySpreadConstraints $affinity.podAntiAffinity) }}
  {{- $zones := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "topology.kubernetes.io/zone" "labelSelector" $selector) }}
  {{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $zones)) }}
{{- end }}
{{- with $affinity }}
{{ toYaml (dict "affinity" .) }}
{{- end }}
{{- end }}

{{/* Continues a list with the user's items. Takes the indentation and the items. */}}
{{- define "_meridian.moreItems" -}}
{{- range last . }}
{{- printf "- %s" (toJson .) | nindent (first $) }}
{{- end }}
{{- end }}
