# Generated from deploy/helm/meridian by deploy/helm/generate-manifests.sh.
# docs/operation/kubernetes.md explains how to use and adapt these manifests.
---
# The witness for automatic failover. It has the same name label as the nodes, so their headless
# service, their network policy and restart-nodes.sh cover it too.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: meridian-witness, namespace: "meridian"}
spec:
  serviceName: meridian-nodes
  replicas: 1
  # The pod's ordinal is its node ID.
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: meridian, app.kubernetes.io/instance: witness}
  template:
    metadata:
      labels:
        "app.kubernetes.io/instance": "witness"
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
      # There is no takeover if the witness is lost together with a Region. If you have a third
      # zone, pin the witness to it with a nodeSelector.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: meridian}
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: meridian}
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
        - name: witness
          image: meridian:0.5.0
          args: [witness, --config=/etc/meridian/witness.toml]
          env:
            # Use a subdirectory, because the witness must own it and root owns the volume.
            - {name: MERIDIAN_WITNESS__DATA_DIR, value: /var/lib/meridian/data}
            - {name: MERIDIAN_MONITORING__LISTEN, value: "0.0.0.0:7900"}
            - {name: MERIDIAN_LOG__FORMAT, value: json}
          ports:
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
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/meridian}
            - {name: data, mountPath: /var/lib/meridian}
      volumes:
        - name: secret
          secret: {secretName: meridian-meridian-witness-1, defaultMode: 0440}
        - name: config
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 2Gi}
