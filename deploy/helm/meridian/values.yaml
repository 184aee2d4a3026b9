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

# Regions store each other's backups, but those are lost too if the Regions share a namespace and
# it's deleted. A new deployment therefore needs recoveryKey, and either bucket or existingClaim.
backup:
  # The text of recovery.pub. Keep the private half outside the cluster. This creates both:
  #   meridian backup create-recovery-key recovery.key
  recoveryKey: ""
  # An S3-compatible bucket.
  bucket:
    endpoint: ""  # such as https://s3.eu-west-1.amazonaws.com
    # By default, the Region in an Amazon S3 endpoint, or else us-east-1.
    region: ""
    name: ""
    prefix: ""
    # The name of a Secret in this namespace. Its key `credentials` has the format of
    # ~/.aws/credentials, and for HTTPS, its key `ca.pem` has the CAs to trust. Leave it empty to
    # use the role of nodes.serviceAccount (IRSA or EKS Pod Identity), and the CAs in /etc/ssl/certs.
    credentialsSecret: ""
  # The name of a volume claim that all nodes share, in place of a bucket. Its volume needs the
  # access mode ReadWriteMany and the reclaim policy Retain.
  existingClaim: ""
  # The Regions that may store other Regions' backups. [] keeps each Region's data out of the
  # others. By default, each Region uses up to two others.
  regions: null
  # Includes the root key in backups, so that a restore needs no Secret. A backup and the private
  # recovery key then open every key. By default, this is on if you have set recoveryKey.
  withRootKey: null

# Stops node 1 of this release's Region, and restores it from the newest backup. Pass these with
# --set for a single upgrade. The next upgrade starts the node.
restore:
  # The name of a Secret in this namespace whose key `recovery.key` is the private recovery key.
  recoveryKeySecret: ""
  # Additional arguments for `meridian node restore`, such as --new-cluster or --dry-run.
  arguments: []

# "":      a new deployment with three or more Regions gets `regions`, and a smaller one `manual`.
#          An existing deployment keeps what it has.
# manual:  an operator decides when another Region takes over.
# witness: automatic failover, with a witness as the tie-breaker. Install it with region=witness.
# regions: automatic failover between three or more Regions, which are each other's witnesses.
failover: ""

image:
  repository: meridian
  # Defaults to the chart's appVersion. To pin a digest, write TAG@sha256:DIGEST.
  tag: ""
  # The names of Secrets with credentials for your registry.
  pullSecrets: []

# Overrides fields in the security context of all pods. They run as user and group 65532, except on
# OpenShift, which assigns the IDs. Don't change the user once the volumes have data.
podSecurityContext: {}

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
  # A Region's nodes prefer different zones, unless you set podAntiAffinity here.
  affinity: {}
  # Replaces the default preference for different machines and zones. A constraint without a
  # labelSelector counts the Region's nodes. This one insists on different zones:
  #   - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}
  topologySpreadConstraints: []
  priorityClassName: ""
  # With `create`, the shared release creates the account, named meridian-nodes by default. Otherwise,
  # `name` is an existing account, by default the namespace's. The API token is never mounted.
  serviceAccount: {create: false, name: "", annotations: {}}
  podLabels: {}
  podAnnotations: {}
  # Written as in a pod. The image has no CAs, so HTTPS webhooks and audit buckets need yours:
  #   extraVolumes: [{name: cas, configMap: {name: cas}}]
  #   extraVolumeMounts: [{name: cas, mountPath: /etc/ssl/certs}]
  extraVolumes: []
  extraVolumeMounts: []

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
  serviceAccount: {create: false, name: "", annotations: {}}
  podLabels: {}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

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
  topologySpreadConstraints: []
  priorityClassName: ""
  serviceAccount: {create: false, name: "", annotations: {}}
  podLabels: {}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

# The job that creates the Secrets. It runs before the shared release is installed or upgraded.
init:
  # Also renews all certificates. Pass this with --set for a single upgrade.
  renewCertificates: false
  resources:
    requests: {cpu: 100m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []
  # While the job runs, this account may read and write the namespace's Secrets.
  serviceAccount: {create: true, name: "", annotations: {}}
  podLabels: {}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

networkPolicy:
  enabled: true
  # Clients besides the namespaces with the label meridian-client=true, for example:
  #   - ipBlock: {cidr: 192.0.2.0/24}
  clients: []
  # Nodes may connect to the buckets and webhooks in `backup` and nodes.env. A policy can't name a
  # host, so it opens their ports on all hosts, and for a Kubernetes Service also its namespace. To
  # narrow that, list the addresses like `clients`. Include the buckets' STS and proxy, if any.
  bucket: []
  webhooks: []
  # Additional egress rules for the nodes: key stores, seals, identity providers, and URLs from
  # `valueFrom` whose port isn't 443.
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
