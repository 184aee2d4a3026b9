{{- /*
These are hooks, so that Helm replaces the immutable job on every upgrade, reports its failure, and
skips it in a rollback. The Secrets belong to no release, so Helm never changes or deletes them.
*/ -}}
{{- define "_meridian.initAccess" -}}
namespace: {{ quote .Release.Namespace }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade
  helm.sh/hook-weight: "-1"
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- if include "_meridian.runsInit" . }}
{{- $account := include "_meridian.account" (list . "init") | fromJson }}
{{- if $account.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $account.name }}
  {{- include "_meridian.initAccess" . | nindent 2 }}
    {{- range $name, $value := $account.annotations }}
    {{ toJson $name }}: {{ toJson $value }}
    {{- end }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: meridian-init
  {{- include "_meridian.initAccess" . | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [list, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: meridian-init
  {{- include "_meridian.initAccess" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: meridian-init}
subjects:
  - {kind: ServiceAccount, name: {{ quote $account.name }}, namespace: {{ quote .Release.Namespace }}}
{{- range $order, $job := ternary (list "init" "renew") (list "init") .Values.init.renewCertificates }}
---
# Stores its results in the Secrets meridian-ca, -admin, -gateway and -<region>. It's safe to run
# this job again, because it keeps the CA and the root keys.
apiVersion: batch/v1
kind: Job
metadata:
  name: meridian-{{ $job }}
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: {{ quote $order }}
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 4
  # A job can't be changed, so it has to be gone before another image is applied.
  ttlSecondsAfterFinished: 600
  template:
    {{- include "_meridian.podMetadata" (dict "section" $.Values.init) }}
    spec:
      automountServiceAccountToken: true
      restartPolicy: Never
      {{- include "_meridian.pod" (list $ "init") | nindent 6 }}
      containers:
        - name: init
          image: {{ include "_meridian.image" $ }}
          command: [/meridian, kubernetes, with-secrets, --directory=/deployment, --]
          {{- if eq $job "renew" }}
          args:
            - deployment
            - renew-certificates
            - --directory=/deployment
            {{- if $.Values.passphraseSecret }}
            - --passphrase-file=/seal/passphrase
            {{- end }}
          {{- else }}
          args:
            - deployment
            - init
            - --directory=/deployment
            {{- if $.Values.passphraseSecret }}
            - --passphrase-file=/seal/passphrase
            {{- else if $.Values.dangerTestDeployment }}
            - --danger-test-deployment
            {{- end }}
            {{- if include "_meridian.hasBackupPlace" $ }}
            - --backup-to=environment
            {{- end }}
            - --regions=$(REGIONS)
            - --nodes-per-region={{ $.Values.nodesPerRegion }}
            - --address={{ include "_meridian.hostPattern" $ }}:7700
            - --api-name=meridian-{region}.$(NAMESPACE).svc
            - --api-name=meridian-{region}.$(NAMESPACE).svc.cluster.local
            - --gateway-name=meridian.$(NAMESPACE).svc
            - --gateway-name=meridian.$(NAMESPACE).svc.cluster.local
            {{- range $.Values.gateway.hosts }}
            - {{ printf "--gateway-name=%s" . | quote }}
            {{- end }}
            {{- if eq $.Values.failover "manual" }}
            - --failover=false
            {{- else if $.Values.failover }}
            - --failover
            {{- end }}
            {{- if eq $.Values.failover "witness" }}
            - --witness={{ include "_meridian.host" (list $ "witness" 1) }}:7700
            {{- end }}
          {{- end }}
          env:
            - {name: REGIONS, value: {{ join "," $.Values.regions | quote }}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          resources:
            {{- toYaml $.Values.init.resources | nindent 12 }}
          {{- include "_meridian.containerSecurity" $ | nindent 10 }}
          volumeMounts:
            - {name: deployment, mountPath: /deployment}
            {{- if $.Values.passphraseSecret }}
            {{- include "_meridian.passphraseMount" $ | nindent 12 }}
            {{- end }}
            {{- include "_meridian.moreItems" (list 12 $.Values.init.extraVolumeMounts) }}
      volumes:
        - name: deployment
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        {{- if $.Values.passphraseSecret }}
        {{- include "_meridian.passphraseVolume" $ | nindent 8 }}
        {{- end }}
        {{- include "_meridian.moreItems" (list 8 $.Values.init.extraVolumes) }}
{{- end }}
{{- end }}
