# Generated from deploy/helm/meridian by deploy/helm/generate-manifests.sh.
# docs/operation/kubernetes.md explains how to use and adapt these manifests.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: meridian-gateway, namespace: "meridian"}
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
      ports: [{port: 7600}]
  egress:
    - to:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: meridian}
      ports: [{port: 7600}]
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    # A policy sees the port of the pod behind a Service, and OpenShift's DNS pods listen on 5353.
    - to:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: openshift-dns}
      ports: [{port: 5353, protocol: UDP}, {port: 5353, protocol: TCP}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: meridian-gateway, namespace: "meridian"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: meridian-gateway}
---
# One endpoint for all Regions.
apiVersion: v1
kind: Service
metadata:
  name: meridian
  namespace: "meridian"
spec:
  selector: {app.kubernetes.io/name: meridian-gateway}
  ports:
    - {name: https, port: 7600, targetPort: api}
---
# The gateways' addresses. Nodes must trust a gateway before it is ready.
apiVersion: v1
kind: Service
metadata: {name: meridian-gateways, namespace: "meridian"}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: meridian-gateway}
  ports:
    - {name: https, port: 7600}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: meridian-gateway, namespace: "meridian"}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: meridian-gateway}
  template:
    metadata:
      labels:
        "app.kubernetes.io/name": "meridian-gateway"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: meridian-gateway
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: meridian-gateway
              topologyKey: topology.kubernetes.io/zone
            weight: 100
      containers:
        - name: gateway
          image: meridian:0.5.0
          args:
            - gateway
            - --json
            - --tls-certificate=/secret/api.pem
            - --tls-key=/secret/api.key
            - --ca=/secret/api-ca.pem
            - "--nodes=us-east-1=\
              https://meridian-us-east-1-1.meridian-nodes:7600,\
              https://meridian-us-east-1-2.meridian-nodes:7600,\
              https://meridian-us-east-1-3.meridian-nodes:7600"
            - "--nodes=eu-west-1=\
              https://meridian-eu-west-1-1.meridian-nodes:7600,\
              https://meridian-eu-west-1-2.meridian-nodes:7600,\
              https://meridian-eu-west-1-3.meridian-nodes:7600"
          env:
            - {name: MERIDIAN_GATEWAY_LISTEN, value: "0.0.0.0:7600"}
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
            requests:
              cpu: 100m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: meridian-gateway, defaultMode: 0440}
