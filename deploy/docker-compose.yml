# Three Regions of three nodes and a gateway on one machine, for tests; see docs/start/docker-compose.md.
#
#   docker compose up        or docker-compose, 1.29 or newer. Compiles the image meridian:dev if it is missing
#   AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test aws --region us-east-1 --endpoint-url http://127.0.0.1:7600 kms list-keys
#   docker compose down -v   removes everything, also the keys
#
# The file .env next to this one names the project `meridian`; docker-compose 1.29 can't read a name from this file.
#
# `init` creates the files of the deployment (docs/operation/deployment.md). If it runs again, it changes
# nothing. Each node can read only its own folder. The key of the CA and the private recovery key are in a volume
# that no node mounts. The Regions store each other's backups in their nodes' data volumes.
# Failover is automatic: each Region's standby is the next one in --regions (docs/operation/automatic-failover.md).
#
# Do not use this file in production: the access key `test` has all rights, every client may cause faults, root keys are
# in readable files (seal "file"), and clients use plain HTTP. Ports are therefore published on 127.0.0.1 only.
#
# Environment variables:
#   MERIDIAN_IMAGE                  name of the image
#   MERIDIAN_RUST_IMAGE             image with Rust that compiles it
#   MERIDIAN_PROFILE                `release`, or `dev`, which compiles sooner and runs slower
#   MERIDIAN_PORT                   port of the gateway; 0 for any free port
#   MERIDIAN_PORT_<REGION>_<NODE>   port of a node; 0 for any free port
#   MERIDIAN_GATEWAY_UPSTREAM       URL of an emulator for other AWS services (docs/guides/testing.md)
#   MERIDIAN_GATEWAY_UPSTREAM_SERVICES   services that it serves instead of Meridian, such as sns,events
#   MERIDIAN_GATEWAY_SKIP_UNSUPPORTED_RESOURCES   `true` to skip other resource types in CloudFormation templates
#   MERIDIAN_HEALTH_INTERVAL        time between health checks. With 2s, a new node is reported as healthy sooner, but
#                                   idle nodes need more processor time
#
# Nodes lock the memory for secrets, so that it is not written to swap space. They get the limit of the Docker engine,
# usually 8 MiB, and log a warning if it is too low. docker-compose.memlock.yml sets another limit.

x-node: &node
  image: ${MERIDIAN_IMAGE:-meridian:dev}
  command: ["node", "--config", "/etc/meridian/meridian.toml"]
  environment:
    MERIDIAN_API__LISTEN: 0.0.0.0:7600  # reachable only in the networks below, and through the published ports
    MERIDIAN_API__TRUSTED_GATEWAYS: "[gateway]"
    MERIDIAN_API__DANGER_ALLOW_FAULTS: "true"
    MERIDIAN_API__DANGER_ALLOW_TEST_CREDENTIALS: "true"
  depends_on:
    init:
      condition: service_completed_successfully
  healthcheck:
    test: ["CMD", "/meridian", "health"]
    interval: ${MERIDIAN_HEALTH_INTERVAL:-10s}
    # Includes the start of the process, which takes seconds on a busy machine.
    timeout: 30s
    retries: 3
    start_period: 30s
  restart: unless-stopped
  # By default, Docker keeps a container's whole log.
  logging: {driver: json-file, options: {max-size: 10m, max-file: "5"}}
  # A leader transfers leadership before it stops.
  stop_grace_period: 20s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    # A core dump could contain keys. No other limit is set: a rootless engine cannot start a container that raises one.
    core: 0

services:
  init:
    image: ${MERIDIAN_IMAGE:-meridian:dev}
    build:
      context: ..
      dockerfile: deploy/source.Dockerfile
      args:
        RUST_IMAGE: ${MERIDIAN_RUST_IMAGE:-rust:1-bookworm}
        PROFILE: ${MERIDIAN_PROFILE:-release}
    command:
      - deployment
      - init
      - --directory=/deployment
      - --regions=us-east-1,us-west-2,eu-west-1
      - --nodes-per-region=3
      - --address={region}-node-{node}:7700
      - --owner=65532:65532
      - --plain-http
      - --danger-test-deployment
    # Root with two capabilities: it makes the user of the nodes the owner of their files, and replaces the files when
    # certificates are renewed (docs/operation/deployment.md).
    user: "0:0"
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE]
    security_opt: ["no-new-privileges:true"]
    read_only: true
    network_mode: none
    restart: "no"
    healthcheck:
      disable: true
    volumes:
      - ca:/deployment/ca
      - admin:/deployment/admin
      - us-east-1-node-1-config:/deployment/us-east-1/node-1
      - us-east-1-node-2-config:/deployment/us-east-1/node-2
      - us-east-1-node-3-config:/deployment/us-east-1/node-3
      - us-west-2-node-1-config:/deployment/us-west-2/node-1
      - us-west-2-node-2-config:/deployment/us-west-2/node-2
      - us-west-2-node-3-config:/deployment/us-west-2/node-3
      - eu-west-1-node-1-config:/deployment/eu-west-1/node-1
      - eu-west-1-node-2-config:/deployment/eu-west-1/node-2
      - eu-west-1-node-3-config:/deployment/eu-west-1/node-3

  gateway:
    <<: *node
    command:
      - gateway
      - --listen=0.0.0.0:7600
      - --danger-allow-faults
      - --dev-console
      - --stacks-dir=/var/lib/meridian/stacks
      - --nodes=us-east-1=http://us-east-1-node-1:7600,http://us-east-1-node-2:7600,http://us-east-1-node-3:7600
      - --nodes=us-west-2=http://us-west-2-node-1:7600,http://us-west-2-node-2:7600,http://us-west-2-node-3:7600
      - --nodes=eu-west-1=http://eu-west-1-node-1:7600,http://eu-west-1-node-2:7600,http://eu-west-1-node-3:7600
    environment:  # passed on only if they are set
      MERIDIAN_GATEWAY_UPSTREAM:
      MERIDIAN_GATEWAY_UPSTREAM_SERVICES:
      MERIDIAN_GATEWAY_SKIP_UNSUPPORTED_RESOURCES:
    networks: [between]
    ports: ["127.0.0.1:${MERIDIAN_PORT:-7600}:7600"]
    volumes: ["gateway-data:/var/lib/meridian"]

  us-east-1-node-1:
    <<: *node
    networks: [us-east-1, between]
    ports: ["127.0.0.1:${MERIDIAN_PORT_US_EAST_1_1:-7611}:7600"]
    volumes: ["us-east-1-node-1-config:/etc/meridian:ro", "us-east-1-node-1-data:/var/lib/meridian", "backups:/backups"]

  us-east-1-node-2:
    <<: *node
    networks: [us-east-1, between]
    ports: ["127.0.0.1:${MERIDIAN_PORT_US_EAST_1_2:-7612}:7600"]
    volumes: ["us-east-1-node-2-config:/etc/meridian:ro", "us-east-1-node-2-data:/var/lib/meridian", "backups:/backups"]

  us-east-1-node-3:
    <<: *node
    networks: [us-east-1, between]
    ports: ["127.0.0.1:${MERIDIAN_PORT_US_EAST_1_3:-7613}:7600"]
    volumes: ["us-east-1-node-3-config:/etc/meridian:ro", "us-east-1-node-3-data:/var/lib/meridian", "backups:/backups"]

  us-west-2-node-1:
    <<: *node
    networks: [us-west-2, between]
    ports: ["127.0.0.1:${MERIDIAN_PORT_US_WEST_2_1:-7621}:7600"]
    volumes: ["us-west-2-node-1-config:/etc/meridian:ro", "us-west-2-node-1-data:/var/lib/meridian", "backups:/backups"]

  us-west-2-node-2:
    <<: *node
    networks: [us-west-2, between]
    ports: ["127.0.0.1:${MERIDIAN_PORT_US_WEST_2_2:-7622}:7600"]
    volumes: ["us-west-2-node-2-config:/etc/meridian:ro", "us-west-2-node-2-data:/var/lib/meridian", "backups:/backups"]

  us-west-2-node-3:
    <<: *node
    networks: [us-west-2, between]
    ports: ["127.0.0.1:${MERIDIAN_PORT_US_WEST_2_3:-7623}:7600"]
    volumes: ["us-west-2-node-3-config:/etc/meridian:ro", "us-west-2-node-3-data:/var/lib/meridian", "backups:/backups"]

  eu-west-1-node-1:
    <<: *node
    networks: [eu-west-1, between]
    ports: ["127.0.0.1:${MERIDIAN_PORT_EU_WEST_1_1:-7631}:7600"]
    volumes: ["eu-west-1-node-1-config:/etc/meridian:ro", "eu-west-1-node-1-data:/var/lib/meridian", "backups:/backups"]

  eu-west-1-node-2:
    <<: *node
    networks: [eu-west-1, between]
    ports: ["127.0.0.1:${MERIDIAN_PORT_EU_WEST_1_2:-7632}:7600"]
    volumes: ["eu-west-1-node-2-config:/etc/meridian:ro", "eu-west-1-node-2-data:/var/lib/meridian", "backups:/backups"]

  eu-west-1-node-3:
    <<: *node
    networks: [eu-west-1, between]
    ports: ["127.0.0.1:${MERIDIAN_PORT_EU_WEST_1_3:-7633}:7600"]
    volumes: ["eu-west-1-node-3-config:/etc/meridian:ro", "eu-west-1-node-3-data:/var/lib/meridian", "backups:/backups"]

networks:
  # One network per Region, and one for the gateway and the links between Regions.
  us-east-1:
  us-west-2:
  eu-west-1:
  between:

volumes:
  backups:
  ca:
  admin:
  gateway-data:
  us-east-1-node-1-config:
  us-east-1-node-1-data:
  us-east-1-node-2-config:
  us-east-1-node-2-data:
  us-east-1-node-3-config:
  us-east-1-node-3-data:
  us-west-2-node-1-config:
  us-west-2-node-1-data:
  us-west-2-node-2-config:
  us-west-2-node-2-data:
  us-west-2-node-3-config:
  us-west-2-node-3-data:
  eu-west-1-node-1-config:
  eu-west-1-node-1-data:
  eu-west-1-node-2-config:
  eu-west-1-node-2-data:
  eu-west-1-node-3-config:
  eu-west-1-node-3-data:
