# Six nodes on one machine. Use this to try dwd, or as a template for one node per machine.
#   docker compose -f deploy/docker/compose.yaml up --build --detach --wait
#   docker compose -f deploy/docker/compose.yaml exec n1 dwctl cluster status
#   docker compose -f deploy/docker/compose.yaml exec n1 cat /operator/s3.json      # the first S3 key
# S3 is served on localhost:7481 ... 7486.
# With a machine for each node, publish 7400 and 7403 under the same numbers, and advertise the machine's address.
# Then also remove DWD_GATEWAY_WORKERS below (see docs/s3.md#use-more-cores).
# Backups in a directory: add it to the volumes of every node, owned by user 7400 (see docs/backups.md#back-up-a-cluster).

name: dwd

x-node: &node
  image: dwd
  init: true # reaps the scratch daemons of drills
  restart: unless-stopped
  stop_grace_period: 60s
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  read_only: true
  tmpfs: [/tmp]
  ulimits: { nofile: 131072 }

x-environment: &environment
  DWD_LISTEN_GRPC: 0.0.0.0:7400
  DWD_LISTEN_S3: 0.0.0.0:7480
  DWD_LISTEN_ADMIN: 0.0.0.0:7490
  DWD_RPC_BULK_PORT: "7403"
  DWD_S3_DEFAULT_PROFILE: rs-4-2
  DWD_GATEWAY_WORKERS: "0"
  DWD_CLUSTER_SEEDS: n1:7400,n2:7400,n3:7400,n4:7400,n5:7400,n6:7400

x-joined: &joined
  invite: { condition: service_completed_successfully }

services:
  n1:
    <<: *node
    build: { context: ../.., dockerfile: deploy/docker/Dockerfile }
    command: [first]
    environment: { <<: *environment, DWCTL_CLUSTER: /operator/cluster.json, DWD_NODE_NAME: n1, DWD_NODE_ZONE: z1, DWD_LISTEN_ADVERTISE: "n1:7400" }
    volumes: ["n1:/var/lib/dwd", "operator:/operator"]
    ports: ["127.0.0.1:7481:7480"]

  # Creates a join token for each of the other nodes, then exits.
  invite:
    <<: *node
    command: [invite, n2, n3, n4, n5, n6]
    restart: "no"
    healthcheck: { disable: true }
    depends_on: { n1: { condition: service_healthy } }
    volumes: ["operator:/operator:ro", "tokens:/tokens"]

  n2:
    <<: *node
    command: [join]
    depends_on: *joined
    environment: { <<: *environment, DWD_NODE_NAME: n2, DWD_NODE_ZONE: z1, DWD_LISTEN_ADVERTISE: "n2:7400" }
    volumes: ["n2:/var/lib/dwd", "tokens:/tokens"]
    ports: ["127.0.0.1:7482:7480"]

  n3:
    <<: *node
    command: [join]
    depends_on: *joined
    environment: { <<: *environment, DWD_NODE_NAME: n3, DWD_NODE_ZONE: z2, DWD_LISTEN_ADVERTISE: "n3:7400" }
    volumes: ["n3:/var/lib/dwd", "tokens:/tokens"]
    ports: ["127.0.0.1:7483:7480"]

  n4:
    <<: *node
    command: [join]
    depends_on: *joined
    environment: { <<: *environment, DWD_NODE_NAME: n4, DWD_NODE_ZONE: z2, DWD_LISTEN_ADVERTISE: "n4:7400" }
    volumes: ["n4:/var/lib/dwd", "tokens:/tokens"]
    ports: ["127.0.0.1:7484:7480"]

  n5:
    <<: *node
    command: [join]
    depends_on: *joined
    environment: { <<: *environment, DWD_NODE_NAME: n5, DWD_NODE_ZONE: z3, DWD_LISTEN_ADVERTISE: "n5:7400" }
    volumes: ["n5:/var/lib/dwd", "tokens:/tokens"]
    ports: ["127.0.0.1:7485:7480"]

  n6:
    <<: *node
    command: [join]
    depends_on: *joined
    environment: { <<: *environment, DWD_NODE_NAME: n6, DWD_NODE_ZONE: z3, DWD_LISTEN_ADVERTISE: "n6:7400" }
    volumes: ["n6:/var/lib/dwd", "tokens:/tokens"]
    ports: ["127.0.0.1:7486:7480"]

volumes:
  n1:
  n2:
  n3:
  n4:
  n5:
  n6:
  operator: # the operator's certificate and the first S3 key: only for n1 and the invite service
  tokens:
