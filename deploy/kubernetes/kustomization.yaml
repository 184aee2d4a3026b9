# Two Regions of three nodes, and a gateway: kubectl apply -k deploy/kubernetes
# The pods wait for the Secret meridian-passphrase; docs/operation/kubernetes.md shows how to create it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [cluster.yaml, gateway.yaml, us-east-1, eu-west-1]
# Three or more Regions get automatic failover by default. Two need a witness for that:
# components: [witness]
images:
  - {name: meridian, newName: meridian, newTag: 0.5.0}  # newName: the image in your registry
patches:
  - target: {kind: Job}
    patch: |
      - op: replace
        path: /spec/template/spec/containers/0/env/0/value
        value: us-east-1,eu-west-1
