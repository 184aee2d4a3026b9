{{/* Network policy peers for the pods in other Kubernetes clusters. */}}
{{- define "_meridian.otherClusters" -}}
{{- range .Values.multiCluster.networks }}
        - ipBlock: {cidr: {{ quote . }}}
{{- end }}
{{- end }}

{{- define "_meridian.dnsEgress" }}
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    # A policy sees the port of the pod behind a Service, and OpenShift's DNS pods listen on 5353.
    - to:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: openshift-dns}
      ports: [{port: 5353, protocol: UDP}, {port: 5353, protocol: TCP}]
{{- end }}

{{/* The egress rules of every node and the witness. */}}
{{- define "_meridian.commonEgress" }}
    - to:
        - podSelector:
            {{- /* kustomize would add the Region's label to matchLabels. */}}
            matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [meridian]}]
        {{- include "_meridian.otherClusters" . }}
      ports: [{port: 7700}]
    {{- include "_meridian.dnsEgress" . }}
    {{- include "_meridian.moreItems" (list 4 .Values.networkPolicy.egress) }}
{{- end }}

{{/*
Lets a Region's pods reach the buckets and webhooks in their settings. Takes the root context, the
policy's name and the pods' labels. It belongs to the Region's release, whose settings may differ
from the shared release's.
*/}}
{{- define "_meridian.regionPolicy" -}}
{{- $root := first . }}
{{- $rules := include "_meridian.configuredEgress" $root | fromYamlArray | uniq }}
{{- if and $root.Values.networkPolicy.enabled $rules }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: {{ index . 1 }}, namespace: {{ quote $root.Release.Namespace }}}
spec:
  podSelector:
    matchLabels: {{ toJson (last .) }}
  policyTypes: [Egress]
  egress:
    {{- /* Otherwise, this policy would isolate the nodes once the shared release is uninstalled. */}}
    {{- include "_meridian.commonEgress" $root }}
    # The buckets, their credentials and the webhooks.
    {{- include "_meridian.moreItems" (list 4 $rules) }}
{{- end }}
{{- end }}

{{/* The egress rules for the servers that the nodes' variables name. */}}
{{- define "_meridian.configuredEgress" -}}
{{- $policy := .Values.networkPolicy }}
{{- $bucket := (include "_meridian.backup" . | fromJson).bucket }}
{{- if $bucket.name }}
  {{- include "_meridian.egressTo" (list $ $bucket.endpoint $policy.bucket) }}
  {{- if not $bucket.credentialsSecret }}
    {{- include "_meridian.podIdentityEgress" . }}
  {{- end }}
{{- end }}
{{- range .Values.nodes.env }}
  {{- $name := upper .name }}
  {{- $value := .value | default "" }}
  {{- $isWebhook := eq $name "MERIDIAN_NOTIFICATIONS__ALLOWED_URLS" }}
  {{- if or $isWebhook (regexMatch "^(MERIDIAN_(BACKUP|AUDIT)__S3(__ENDPOINT)?|AWS_ENDPOINT_URL_STS|HTTPS_PROXY)$" $name) }}
    {{- $urls := regexFindAll `(?i)https?://(\[[0-9a-f:.]+\](:[0-9]+)?|[^\s"',/\]}]+)[^\s"',\]}]*` $value -1 }}
    {{- if or .valueFrom (and (not $urls) (contains "$(" $value)) }}
      {{- /* The chart can't see this URL, so it assumes the usual port. */}}
      {{- $urls = list "https://" }}
    {{- else if and (eq $name "HTTPS_PROXY") $value (not $urls) }}
      {{- $urls = list (print "http://" $value) }}
    {{- end }}
    {{- range $urls }}
      {{- include "_meridian.egressTo" (list $ . ($isWebhook | ternary $policy.webhooks $policy.bucket)) }}
    {{- end }}
  {{- end }}
  {{- /* The machine's own role stays out of reach, unless the operator has asked for it. */}}
  {{- if regexMatch `(?i)^MERIDIAN_(BACKUP|AUDIT)__S3(__|=.*)metadata_credentials *= *true` (print $name "=" $value) }}
    {{- include "_meridian.podIdentityEgress" . }}
- to: [{ipBlock: {cidr: 169.254.169.254/32}}, {ipBlock: {cidr: "fd00:ec2::254/128"}}]
  ports: [{port: 80}]
  {{- end }}
{{- end }}
{{- end }}

{{/* The agent of EKS Pod Identity. */}}
{{- define "_meridian.podIdentityEgress" }}
- to: [{ipBlock: {cidr: 169.254.170.23/32}}, {ipBlock: {cidr: "fd00:ec2::23/128"}}]
  ports: [{port: 80}]
{{- end }}

{{/*
The egress rules for one URL. Takes the root context, the URL and the operator's list of addresses.

A policy can't name a host, so without that list it opens the URL's port on all hosts. If the host
is a Service, the policy sees the port of the pod behind it, which the URL doesn't reveal.
*/}}
{{- define "_meridian.egressTo" -}}
{{- $url := index . 1 | lower }}
{{- $authority := regexReplaceAll `^https?://([^/]*@)?([^/]*).*$` $url "${2}" }}
{{- $host := regexReplaceAll `\.?(:[0-9]+)?$` $authority "" }}
{{- $port := regexFind `:[0-9]+$` $authority | trimPrefix ":" | atoi | default (hasPrefix "https:" $url | ternary 443 80) }}
{{- $namespace := "" }}
{{- if regexMatch `^[a-z][a-z0-9-]*$` $host }}
  {{- $namespace = (first .).Release.Namespace }}
{{- else if regexMatch `^[a-z0-9.-]+\.svc(\.|$)` $host }}
  {{- $namespace = regexReplaceAll `\.svc(\..*)?$` $host "" | splitList "." | last }}
{{- end }}
{{- if last . }}
- to: {{ toJson (last .) }}
  {{- if not $namespace }}
  ports: [{port: {{ $port }}}]
  {{- end }}
{{- else }}
- ports: [{port: {{ $port }}}]
  {{- /* NAME.NAMESPACE looks like any other domain. If it is one, the rule matches nothing. */}}
  {{- if and (not $namespace) (regexMatch `^[a-z][a-z0-9-]*\.[a-z0-9-]+$` $host) }}
    {{- $namespace = splitList "." $host | last }}
  {{- end }}
  {{- with $namespace }}
- to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote . }}}}}]
  {{- end }}
{{- end }}
{{- end }}
