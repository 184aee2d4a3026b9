# Generated from deploy/helm/meridian by deploy/helm/generate-manifests.sh.
# docs/operation/kubernetes.md explains how to use and adapt these manifests.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: meridian-us-east-1, namespace: "meridian"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {"app.kubernetes.io/instance":"us-east-1","app.kubernetes.io/name":"meridian"}
---
apiVersion: v1
kind: Service
metadata: {name: meridian-us-east-1, namespace: "meridian"}
spec:
  selector: {"app.kubernetes.io/instance":"us-east-1","app.kubernetes.io/name":"meridian"}
  ports:
    - {name: https, port: 7600, targetPort: api}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: meridian-us-east-1, namespace: "meridian"}
spec:
  serviceName: meridian-nodes
  replicas: 3
  # The pod's ordinal is its node ID.
  ordinals: {start: 1}
  # No node is ready until a majority is running.
  podManagementPolicy: Parallel
  # A rolling update of parallel pods deletes one even while another isn't ready, which costs the
  # Region its majority. restart-nodes.sh replaces the pods instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {"app.kubernetes.io/instance":"us-east-1","app.kubernetes.io/name":"meridian"}
  template:
    metadata:
      labels:
        "app.kubernetes.io/instance": "us-east-1"
        "app.kubernetes.io/name": "meridian"
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: us-east-1
            app.kubernetes.io/name: meridian
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: us-east-1
                  app.kubernetes.io/name: meridian
              topologyKey: topology.kubernetes.io/zone
            weight: 100
      initContainers:
        # Gives the pod only its own files, with the permissions that a root key needs.
        - name: unpack
          image: meridian:0.5.0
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
          image: meridian:0.5.0
          args: [node, --config=/etc/meridian/meridian.toml]
          env:
            # Use a subdirectory, because the node must own it and root owns the volume.
            - {name: MERIDIAN_NODE__DATA_DIR, value: /var/lib/meridian/data}
            - {name: MERIDIAN_API__TRUSTED_GATEWAYS, value: "[meridian-gateways]"}
            - {name: MERIDIAN_SEAL__KIND, value: passphrase}
            - {name: MERIDIAN_SEAL__PASSPHRASE_FILE, value: /seal/passphrase}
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
          # Not /readyz, because a restart doesn't help a node that is sealed or has no leader.
          livenessProbe:
            httpGet: {path: /healthz, port: monitoring}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: monitoring}
            periodSeconds: 2
            timeoutSeconds: 2
          # The Service needs a moment to stop sending new connections.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            requests:
              cpu: 250m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/meridian}
            - {name: data, mountPath: /var/lib/meridian}
            - {name: passphrase, mountPath: /seal, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: meridian-us-east-1, defaultMode: 0440}
        - name: config
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        - name: passphrase
          secret:
            secretName: "meridian-passphrase"
            items: [{key: passphrase, path: passphrase}]
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
