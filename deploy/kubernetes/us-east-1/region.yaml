# One Region of three nodes. The kustomizations of other Regions change its names.
apiVersion: v1
kind: Service
metadata: {name: meridian-us-east-1, namespace: meridian}
spec:
  selector: {app.kubernetes.io/name: meridian, app.kubernetes.io/instance: us-east-1}
  ports:
    - {name: https, port: 7600, targetPort: api}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: meridian-us-east-1, namespace: meridian}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: meridian, app.kubernetes.io/instance: us-east-1}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: meridian-us-east-1, namespace: meridian}
spec:
  serviceName: meridian-nodes
  replicas: 3
  # The number of a pod is that of its node.
  ordinals: {start: 1}
  # No node is ready before a majority runs.
  podManagementPolicy: Parallel
  # A rolling update of parallel pods deletes one even while another is not ready, which ends the
  # majority. restart-nodes.sh replaces the pods instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: meridian, app.kubernetes.io/instance: us-east-1}
  template:
    metadata:
      labels: {app.kubernetes.io/name: meridian, app.kubernetes.io/instance: us-east-1}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: meridian, app.kubernetes.io/instance: us-east-1}
      # The node gets only its own files, and with the mode that a root key needs.
      initContainers:
        - name: unpack
          image: meridian:0.4.0
          args: [kubernetes, unpack, --secret=/secret, --pod=$(POD), --directory=/etc/meridian]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: config, mountPath: /etc/meridian}
      containers:
        - name: node
          image: meridian:0.4.0
          args: [node, --config=/etc/meridian/meridian.toml]
          env:
            # A subfolder: the volume belongs to root, and the node must own its data folder.
            - {name: MERIDIAN_NODE__DATA_DIR, value: /var/lib/meridian/data}
            - {name: MERIDIAN_API__TRUSTED_GATEWAYS, value: "[meridian-gateways]"}
            - {name: MERIDIAN_MONITORING__LISTEN, value: "0.0.0.0:7900"}
            - {name: MERIDIAN_LOG__FORMAT, value: json}
          ports:
            - {name: api, containerPort: 7600}
            - {name: peer, containerPort: 7700}
            - {name: monitoring, containerPort: 7900}
          startupProbe:
            httpGet: {path: /healthz, port: monitoring}
            periodSeconds: 2
            failureThreshold: 300
          # Not /readyz: a restart does not help a node that is sealed or has no leader.
          livenessProbe:
            httpGet: {path: /healthz, port: monitoring}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: monitoring}
            periodSeconds: 2
            timeoutSeconds: 2
          # The service needs a moment to stop sending new connections.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            requests: {cpu: 250m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/meridian}
            - {name: data, mountPath: /var/lib/meridian}
      volumes:
        - name: secret
          secret: {secretName: meridian-us-east-1, defaultMode: 0440}
        - name: config
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
