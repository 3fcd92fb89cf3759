# Three nodes for programs on this machine, at the addresses of `make run`. In the top folder of a clone:
#
#   docker compose -f deploy/compose.yaml up --wait
#
# See deploy/manual/INSTALL.md#with-docker. The nodes have neither TLS nor tokens, so keep 127.0.0.1 in their ports.
#
# A node has two addresses. The other nodes reach it by the name of its service, which stays when a container gets
# another IP address. It advertises its published port, because it is clients on this machine that follow redirects, and
# that call each node for a backup or a purge.
name: snipdb

x-node: &node
  image: localhost/snipdb
  pull_policy: never # n1 builds it
  command: [serve, --config, /etc/snipdb.yaml]
  configs: [{source: settings, target: /etc/snipdb.yaml}]
  # A node exits on purpose when going on could harm its data, and relies on being started again.
  restart: unless-stopped
  stop_grace_period: 60s # a stop hands over the leadership
  healthcheck:
    test: [CMD, snipctl, wait, --quiet, --timeout, 3s]
    interval: 5s
    timeout: 10s
    start_period: 30m # a node responds only once it has downloaded the model and opened its data

x-settings: &settings
  SNIPDB_BOOTSTRAP_EXPECT: "3"
  SNIPDB_JOIN: http://n1:8001,http://n2:8002,http://n3:8003
  SNIPDB_RAFT_ADDR: 0.0.0.0:7001
  SNIPDB_INSECURE: "true"
  SNIPDB_MODEL: ${SNIPDB_MODEL-sentence-transformers/all-MiniLM-L6-v2}
  SNIPDB_RERANKER: ${SNIPDB_RERANKER-}
  HF_HOME: /var/cache/snipdb # one node downloads a model to this shared volume, while the others wait for its lock
  HF_ENDPOINT: ${HF_ENDPOINT-}
  HF_TOKEN: ${HF_TOKEN-}
  NO_PROXY: n1,n2,n3 # Docker passes its own proxy settings on to containers

# All nodes share one store for backups. It is a Docker volume by default, or the host's folder that BACKUP_DIR names.
x-backups: &backups ${BACKUP_DIR:-backups}:/mnt/backups

configs:
  settings: # the settings that have no environment variable
    content: |
      backup:
        to: file:///mnt/backups

services:
  n1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: [BASE=poppler, GO_IMAGE, DEBIAN_IMAGE, VERSION] # those without a value come from the environment, if set
    environment:
      <<: *settings
      SNIPDB_NODE_ID: n1
      SNIPDB_RAFT_ADVERTISE: n1:7001
      SNIPDB_HTTP_ADDR: 0.0.0.0:8001
      SNIPDB_HTTP_ADVERTISE: http://127.0.0.1:8001
      SNIPCTL_ENDPOINTS: http://127.0.0.1:8001
    ports: ["127.0.0.1:8001:8001"]
    volumes: ["n1:/var/lib/snipdb", "models:/var/cache/snipdb", *backups]

  n2:
    <<: *node
    environment:
      <<: *settings
      SNIPDB_NODE_ID: n2
      SNIPDB_RAFT_ADVERTISE: n2:7001
      SNIPDB_HTTP_ADDR: 0.0.0.0:8002
      SNIPDB_HTTP_ADVERTISE: http://127.0.0.1:8002
      SNIPCTL_ENDPOINTS: http://127.0.0.1:8002
    ports: ["127.0.0.1:8002:8002"]
    volumes: ["n2:/var/lib/snipdb", "models:/var/cache/snipdb", *backups]

  n3:
    <<: *node
    environment:
      <<: *settings
      SNIPDB_NODE_ID: n3
      SNIPDB_RAFT_ADVERTISE: n3:7001
      SNIPDB_HTTP_ADDR: 0.0.0.0:8003
      SNIPDB_HTTP_ADVERTISE: http://127.0.0.1:8003
      SNIPCTL_ENDPOINTS: http://127.0.0.1:8003
    ports: ["127.0.0.1:8003:8003"]
    volumes: ["n3:/var/lib/snipdb", "models:/var/cache/snipdb", *backups]

volumes:
  n1:
  n2:
  n3:
  models:
  backups:
