{{- /*
Refuses what values.schema.json can't: values that contradict each other or the running deployment.
The Secrets are the reference, because they outlive every release. `lookup` finds nothing during
`helm template`, so only the checks of the values themselves apply there.
*/ -}}
{{- $namespace := .Release.Namespace }}
{{- $region := .Values.region }}
{{- $runsInit := include "_meridian.runsInit" . }}

{{- if and $region (ne $region "witness") (not (has $region .Values.regions)) }}
  {{- fail (printf "region is %s, but regions lists only %s." $region (join ", " .Values.regions)) }}
{{- end }}
{{- if and .Values.init.renewCertificates (not $runsInit) }}
  {{- fail "init.renewCertificates works only in the shared release that has the Secret meridian-ca." }}
{{- end }}

{{- /* An upgrade with another `region`, or without it, would delete what the release runs now. */}}
{{- $owned := (lookup "apps/v1" "StatefulSet" $namespace "").items | default list }}
{{- with lookup "v1" "Service" $namespace "meridian-nodes" }}
  {{- $owned = append $owned . }}
{{- end }}
{{- range $owned }}
  {{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
  {{- $dependency := dig "metadata" "annotations" "meridian/dependency" "" . }}
  {{- $runs := eq .metadata.name "meridian-nodes" | ternary "" (trimPrefix "meridian-" .metadata.name) }}
  {{- $isOwn := and (eq $owner $.Release.Name) (eq $dependency (include "_meridian.dependency" $)) }}
  {{- if and $isOwn (hasPrefix "meridian-" .metadata.name) (ne $runs $region) }}
    {{- fail (printf "The release %s was installed with region=%q. Pass the same value again." $owner $runs) }}
  {{- end }}
{{- end }}

{{- /*
Pods that start too early leave empty volumes behind, which the last check would protect. In a
parent chart, the init job of another dependency may be about to create the Secret.
*/}}
{{- $secrets := lookup "v1" "Secret" $namespace "" }}
{{- $secret := printf "meridian-%s" (eq $region "witness" | ternary "meridian-witness-1" $region) }}
{{- if and $region $secrets .Chart.IsRoot (not (lookup "v1" "Secret" $namespace $secret)) }}
  {{- $remedy := "Install or upgrade the shared release (no region) with the same values first." }}
  {{- if .Values.multiCluster.nodeHost }}
    {{- $remedy = "Copy it from the Kubernetes cluster that has meridian-ca first." }}
  {{- end }}
  {{- fail (printf "The Secret %s doesn't exist. %s" $secret $remedy) }}
{{- end }}

{{- /* The init job never rewrites these settings, so the values have to match them. */}}
{{- $initialized := list }}
{{- range $secrets.items }}
  {{- $files := .data | default dict }}
  {{- if and (regexMatch "^meridian-.*-[0-9]+$" .metadata.name) (hasKey $files "node-1__meridian.toml") }}
    {{- $name := trimPrefix "meridian-" .metadata.name }}
    {{- $initialized = append $initialized $name }}
    {{- if or (not $region) (eq $region $name) }}
      {{- if not (has $name $.Values.regions) }}
        {{- fail (printf "regions must still list %s, because the chart can't remove a Region. See docs/operation/kubernetes.md." $name) }}
      {{- end }}

      {{- $count := 0 }}
      {{- range keys $files }}
        {{- if hasSuffix "__meridian.toml" . }}{{ $count = add1 $count }}{{ end }}
      {{- end }}
      {{- if ne (int $count) (int $.Values.nodesPerRegion) }}
        {{- fail (printf "nodesPerRegion must stay %d. Adding or removing pods wouldn't change the Raft group of %s, and could cost it its majority." $count $name) }}
      {{- end }}

      {{- $settings := get $files "node-1__meridian.toml" | b64dec }}
      {{- /* The Region's private key is sealed whenever its root key is. */}}
      {{- $isPlaintext := get $files "node-1__region.key" | b64dec | contains "PRIVATE KEY" }}
      {{- if and $region $isPlaintext $.Values.passphraseSecret }}
        {{- fail (printf "The root key of %s isn't sealed yet, so its nodes wouldn't start. Upgrade the shared release with passphraseSecret first, and copy the Secret %s again if it came from another Kubernetes cluster." $name .metadata.name) }}
      {{- end }}

      {{- $home := regexFind "(?m)^identity_home_region = \"[^\"]+" $settings | splitList "\"" | last }}
      {{- if and $home (ne $home (first $.Values.regions)) }}
        {{- fail (printf "regions must begin with %s, the first identity home. Add new Regions at the end." $home) }}
      {{- end }}

      {{- $address := regexFind "(?m)^advertise = \"[^\"]+" $settings | splitList "\"" | last }}
      {{- if ne $address (printf "%s:7700" (include "_meridian.host" (list $ $name 1))) }}
        {{- fail (printf "multiCluster.nodeHost can't change, because the nodes' certificates and settings contain their addresses, such as %s." $address) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* An existing deployment may do without a seal. The job then refuses to add a Region to it. */}}
{{- $passphrase := .Values.passphraseSecret }}
{{- $usesRootKeys := or $runsInit (and $region (ne $region "witness")) }}
{{- if and $passphrase .Values.dangerTestDeployment }}
  {{- fail "Set either passphraseSecret or dangerTestDeployment, not both." }}
{{- end }}
{{- if and $usesRootKeys (not (or $passphrase .Values.dangerTestDeployment $initialized)) }}
  {{- fail (printf "Root keys must be sealed. Create a passphrase, store a copy somewhere safe, and put it into a Secret:\n\n  (umask 077; set -C; openssl rand -base64 24 > ~/meridian-passphrase)\n  kubectl -n %s create secret generic meridian-passphrase --from-file=passphrase=$HOME/meridian-passphrase\n\nThen add `passphraseSecret: meridian-passphrase` to your values. If the deployment will only hold test data, set dangerTestDeployment=true instead." $namespace) }}
{{- end }}
{{- if and $region (not $passphrase) }}
  {{- $nodes := lookup "apps/v1" "StatefulSet" $namespace (printf "meridian-%s" $region) }}
  {{- range dig "spec" "template" "spec" "volumes" list $nodes }}
    {{- if eq .name "passphrase" }}
      {{- fail (printf "passphraseSecret must stay set, because the nodes of %s would start sealed without it." $region) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- /* Without this check, the pods would wait for their volume forever. */}}
{{- if and $usesRootKeys $passphrase $secrets }}
  {{- if not (hasKey ((lookup "v1" "Secret" $namespace $passphrase).data | default dict) "passphrase") }}
    {{- fail (printf "passphraseSecret is %s, but there is no such Secret with the key `passphrase` in the namespace %s." $passphrase $namespace) }}
  {{- end }}
{{- end }}

{{- /* The init job can't see volumes. It would create a root key that doesn't decrypt them. */}}
{{- if $runsInit }}
  {{- $originals := (lookup "v1" "Secret" $namespace "meridian-ca").data | default dict }}
  {{- range $claim := (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
    {{- range $.Values.regions }}
      {{- $hasKey := or (has . $initialized) (hasKey $originals (printf "%s__root.key" .)) }}
      {{- if and (hasPrefix (printf "data-meridian-%s-" .) $claim.metadata.name) (not $hasKey) }}
        {{- fail (printf "The volume claim %s exists, but no Secret has the root key of %s. Restore your copy of the Secrets first, because a new key can't decrypt the volume. If you are sure that you want to start over, delete the Region's claims." $claim.metadata.name .) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
