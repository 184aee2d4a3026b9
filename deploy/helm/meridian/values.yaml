# Install this chart once without `region`, and then once for each Region and for the witness.
# Give all releases the same values file. docs/operation/kubernetes.md has the steps.

# What this release runs: one of `regions`, or "witness". If it's empty, this is the shared release,
# which has the init job, the gateway, the nodes' DNS names and the network policies.
region: ""

# All Regions. The first one is the identity home. You can append a Region later.
regions: [us-east-1, eu-west-1]

# 1, 3, 5 or 7. You can't change this after the first installation.
nodesPerRegion: 3

# The name of a Secret in this namespace whose key `passphrase` seals the root keys. Create it first:
#   kubectl create secret generic meridian-passphrase --from-file=passphrase=FILE
passphraseSecret: ""

# Stores the root keys in plaintext, in place of passphraseSecret. Use this only for tests.
dangerTestDeployment: false

# manual:  an operator decides when another Region takes over.
# witness: automatic failover, with a witness as the tie-breaker. Install it with region=witness.
# regions: automatic failover between three or more Regions, which are each other's witnesses.
failover: manual

image:
  repository: meridian
  # Defaults to the chart's appVersion. To pin a digest, write TAG@sha256:DIGEST.
  tag: ""
  # The names of Secrets with credentials for your registry.
  pullSecrets: []

nodes:
  # Kubernetes doesn't let you change this in an installed release. An empty className selects the
  # default storage class.
  storage: {size: 20Gi, className: ""}
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  # Environment variables, written as in a pod. They override the node's settings, for example:
  #   - {name: MERIDIAN_AUDIT__RETENTION_DAYS, value: "400"}
  env: []
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

witness:
  storage: {size: 2Gi, className: ""}
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  env: []
  nodeSelector: {}
  tolerations: []
  # If this is empty, the witness prefers a zone and a machine without Meridian nodes.
  affinity: {}
  priorityClassName: ""

gateway:
  enabled: true
  replicas: 2
  # Additional host names or IP addresses for the gateway's certificate.
  hosts: []
  service: {type: ClusterIP, annotations: {}}
  resources:
    requests: {cpu: 100m, memory: 64Mi}
  env: []
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# The job that creates the Secrets. It runs before the shared release is installed or upgraded.
init:
  # Also renews all certificates. Pass this with --set for a single upgrade.
  renewCertificates: false
  resources:
    requests: {cpu: 100m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []

networkPolicy:
  enabled: true
  # Clients besides the namespaces with the label meridian-client=true, for example:
  #   - ipBlock: {cidr: 192.0.2.0/24}
  clients: []
  # Additional egress rules for the nodes: buckets, key stores, seals and identity providers.
  egress: []

# For Regions that run in different Kubernetes clusters.
multiCluster:
  # A host name for each node that resolves in all clusters, with the placeholders {region} and
  # {node}. For the witness, they are "witness" and 1. You can't change this later. For example:
  #   meridian-{region}-{node}.meridian-nodes.meridian.svc.{region}.example
  nodeHost: ""
  # The pod networks of all clusters, in CIDR notation. The network policies let them through.
  networks: []
  # The host names or networks of the gateways in all clusters. Nodes refuse other gateways.
  gateways: []
  # Allows the shared release to create the CA and the root keys. Pass this with --set, only once
  # and in only one cluster. Never put it in your values file.
  createKeys: false
