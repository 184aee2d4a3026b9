{{- if and (not .Values.region) .Values.gateway.enabled }}
# One endpoint for all Regions.
apiVersion: v1
kind: Service
metadata:
  name: meridian
  namespace: {{ quote .Release.Namespace }}
  {{- with .Values.gateway.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if ne .Values.gateway.service.type "ClusterIP" }}
  type: {{ .Values.gateway.service.type }}
  # Preserves the client's address for aws:SourceIp and the audit trail.
  externalTrafficPolicy: Local
  {{- end }}
  selector: {app.kubernetes.io/name: meridian-gateway}
  ports:
    - {name: https, port: 7600, targetPort: api}
---
# The gateways' addresses. Nodes must trust a gateway before it is ready.
apiVersion: v1
kind: Service
metadata: {name: meridian-gateways, namespace: {{ quote .Release.Namespace }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: meridian-gateway}
  ports:
    - {name: https, port: 7600}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: meridian-gateway, namespace: {{ quote .Release.Namespace }}}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: meridian-gateway}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: meridian-gateway, namespace: {{ quote .Release.Namespace }}}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: meridian-gateway}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: {meridian-client: "true"}
        # The metrics are on the same port as the API.
        - namespaceSelector:
            matchLabels: {meridian-monitoring: "true"}
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports: [{port: 7600}]
  egress:
    - to:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: meridian}
        {{- include "_meridian.otherClusters" . }}
      ports: [{port: 7600}]
    {{- include "_meridian.dnsEgress" . }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: meridian-gateway, namespace: {{ quote .Release.Namespace }}}
spec:
  replicas: {{ .Values.gateway.replicas }}
  selector:
    matchLabels: {app.kubernetes.io/name: meridian-gateway}
  template:
    {{- $labels := dict "app.kubernetes.io/name" "meridian-gateway" }}
    {{- $annotations := dict }}
    {{- /* Restarts the gateways when the init job has issued a certificate for other hosts. */}}
    {{- with .Values.gateway.hosts }}
      {{- $_ := set $annotations "meridian/hosts" (join "," .) }}
    {{- end }}
    {{- include "_meridian.podMetadata" (dict "section" .Values.gateway "labels" $labels "annotations" $annotations) }}
    spec:
      automountServiceAccountToken: false
      {{- include "_meridian.pod" (list . "gateway") | nindent 6 }}
      {{- include "_meridian.spreading" (list .Values.gateway $labels) | nindent 6 }}
      containers:
        - name: gateway
          image: {{ include "_meridian.image" . }}
          args:
            - gateway
            - --json
            - --tls-certificate=/secret/api.pem
            - --tls-key=/secret/api.key
            - --ca=/secret/api-ca.pem
            {{- range $region := .Values.regions }}
            - "--nodes={{ $region }}=
              {{- range $index := until (int $.Values.nodesPerRegion) }}{{ if $index }},{{ end }}\
              https://{{ include "_meridian.host" (list $ $region (add1 $index)) }}:7600
              {{- end }}"
            {{- end }}
          env:
            - {name: MERIDIAN_GATEWAY_LISTEN, value: "0.0.0.0:7600"}
            {{- with .Values.gateway.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: api, containerPort: 7600}
          livenessProbe:
            httpGet: {path: /healthz, port: api, scheme: HTTPS}
            timeoutSeconds: 5
            failureThreshold: 6
          # Not /readyz: the gateway must stay in service while a Region is lost.
          readinessProbe:
            httpGet: {path: /readyz/any, port: api, scheme: HTTPS}
            # Nodes trust a new gateway only once DNS caches have its address.
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
          # The Service needs a moment to stop sending new connections.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            {{- toYaml .Values.gateway.resources | nindent 12 }}
          {{- include "_meridian.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
            {{- include "_meridian.moreItems" (list 12 .Values.gateway.extraVolumeMounts) }}
      volumes:
        - name: secret
          secret: {secretName: meridian-gateway, defaultMode: 0440}
        {{- include "_meridian.moreItems" (list 8 .Values.gateway.extraVolumes) }}
{{- end }}
