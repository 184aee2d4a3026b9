# A static pod for /etc/kubernetes/manifests on each control plane machine. Set the image, the key
# and the URLs.
apiVersion: v1
kind: Pod
metadata: {name: meridian-kms-plugin, namespace: kube-system}
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  # Root, like the API server: only the owner of the socket can use it.
  securityContext:
    runAsUser: 0
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: plugin
      image: meridian:0.5.0
      args:
        - kms-plugin
        - --key-id=mrk-00000000000000000000000000000000
        - --listen=unix:///run/meridian/kms.sock
        - --region=us-east-1
        - --endpoint=https://kms.us-east-1.example:7600
        - --replica=eu-west-1=https://kms.eu-west-1.example:7600
        - --ca=/client/api-ca.pem
        - --credentials-file=/client/credentials
      resources:
        requests: {cpu: 20m, memory: 32Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: socket, mountPath: /run/meridian}
        - {name: client, mountPath: /client, readOnly: true}
  volumes:
    - name: socket
      hostPath: {path: /run/meridian, type: DirectoryOrCreate}
    - name: client
      hostPath: {path: /etc/kubernetes/meridian, type: Directory}
