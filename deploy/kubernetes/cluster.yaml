# Generated from deploy/helm/meridian by deploy/helm/generate-manifests.sh.
# docs/operation/kubernetes.md explains how to use and adapt these manifests.
apiVersion: v1
kind: Namespace
metadata:
  name: meridian
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
---
# A Region with buckets or webhooks has a second policy for them. Key stores, seals and identity
# providers need additional egress rules.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: meridian, namespace: "meridian"}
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
      ports: [{port: 7600}]
    - from:
        - namespaceSelector:
            matchLabels: {meridian-monitoring: "true"}
      ports: [{port: 7900}]
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: meridian}
      ports: [{port: 7700}]
  egress:
    - to:
        - podSelector:
            matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [meridian]}]
      ports: [{port: 7700}]
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    # A policy sees the port of the pod behind a Service, and OpenShift's DNS pods listen on 5353.
    - to:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: openshift-dns}
      ports: [{port: 5353, protocol: UDP}, {port: 5353, protocol: TCP}]
---
# Gives the nodes their host names. They have to reach each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: meridian-nodes
  namespace: "meridian"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: meridian}
  ports:
    - {name: peer, port: 7700}
    - {name: monitoring, port: 7900}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "meridian-init"
  namespace: "meridian"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: meridian-init
  namespace: "meridian"
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [list, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: meridian-init
  namespace: "meridian"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: meridian-init}
subjects:
  - {kind: ServiceAccount, name: "meridian-init", namespace: "meridian"}
---
# Stores its results in the Secrets meridian-ca, -admin, -gateway and -<region>. It's safe to run
# this job again, because it keeps the CA and the root keys.
apiVersion: batch/v1
kind: Job
metadata:
  name: meridian-init
  namespace: "meridian"
spec:
  backoffLimit: 4
  # A job can't be changed, so it has to be gone before another image is applied.
  ttlSecondsAfterFinished: 600
  template:
    spec:
      automountServiceAccountToken: true
      restartPolicy: Never
      enableServiceLinks: false
      serviceAccountName: "meridian-init"
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: init
          image: meridian:0.5.0
          command: [/meridian, kubernetes, with-secrets, --directory=/deployment, --]
          args:
            - deployment
            - init
            - --directory=/deployment
            - --passphrase-file=/seal/passphrase
            - --regions=$(REGIONS)
            - --nodes-per-region=3
            - --address=meridian-{region}-{node}.meridian-nodes:7700
            - --api-name=meridian-{region}.$(NAMESPACE).svc
            - --api-name=meridian-{region}.$(NAMESPACE).svc.cluster.local
            - --gateway-name=meridian.$(NAMESPACE).svc
            - --gateway-name=meridian.$(NAMESPACE).svc.cluster.local
          env:
            - {name: REGIONS, value: "us-east-1"}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: deployment, mountPath: /deployment}
            - {name: passphrase, mountPath: /seal, readOnly: true}
      volumes:
        - name: deployment
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        - name: passphrase
          secret:
            secretName: "meridian-passphrase"
            items: [{key: passphrase, path: passphrase}]
            defaultMode: 0440
