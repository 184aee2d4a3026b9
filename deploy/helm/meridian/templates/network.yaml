{{- if not .Values.region }}
# Gives the nodes their host names. They have to reach each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: meridian-nodes
  namespace: {{ quote .Release.Namespace }}
  {{- /* Regions that still run would lose their majority without this Service. */}}
  annotations:
    helm.sh/resource-policy: keep
    {{- with include "_meridian.dependency" . }}
    meridian/dependency: {{ quote . }}
    {{- end }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: meridian}
  ports:
    - {name: peer, port: 7700}
    - {name: monitoring, port: 7900}
{{- if .Values.networkPolicy.enabled }}
---
# A Region with buckets or webhooks has a second policy for them. Key stores, seals and identity
# providers need additional egress rules.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: meridian, namespace: {{ quote .Release.Namespace }}}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: meridian}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: {meridian-client: "true"}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: meridian-gateway}
        {{- include "_meridian.otherClusters" . }}
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports: [{port: 7600}]
    - from:
        - namespaceSelector:
            matchLabels: {meridian-monitoring: "true"}
      ports: [{port: 7900}]
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: meridian}
        {{- include "_meridian.otherClusters" . }}
      ports: [{port: 7700}]
  egress:
    {{- include "_meridian.commonEgress" . }}
{{- end }}
{{- end }}
