# Three nodes on one machine: `make up`, `make down`. Written for docker-compose 1.29 and newer.
#
#   players   127.0.0.1:7301  7302  7303     (any of them)
#   consoles  http://127.0.0.1:7401  7402  7403
#
# Nodes find each other through the alias "gamed", which resolves to all of them. Mesh and gossip stay inside the private
# network and are not encrypted: that is what --insecure says. Every published port is on 127.0.0.1 only.
#
# Accounts and rooms are in volumes: they survive `docker-compose restart`, `make down` and `make up`. `down --volumes` deletes them.
#
# docker-compose.secure.yml is the same with all security on.
#
# Variables: GAMED_IMAGE, GAMED_MEMORY (what a node may use: 1g), GAMED_NOFILE (open files a node may have: raise it where the host allows more), GAMED_PORT_1..3,
# GAMED_ADMIN_PORT_1..3, GAMED_LOG_LEVEL; with `--profile metrics` also PROMETHEUS_IMAGE, PROMETHEUS_PORT,
# GRAFANA_IMAGE and GRAFANA_PORT (http://127.0.0.1:3000 shows the dashboard).
version: "3.8"

x-node: &node
  image: ${GAMED_IMAGE:-gamed:dev}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # At 85 % of this limit the node refuses new players, so that the kernel need not kill it.
  mem_limit: ${GAMED_MEMORY:-1g}
  pids_limit: 512
  ulimits:
    nofile:
      soft: ${GAMED_NOFILE:-20000}
      hard: ${GAMED_NOFILE:-20000}
  # A node that is stopped moves its players first (--drain-timeout 60s).
  stop_grace_period: 70s
  healthcheck:
    test: ["CMD", "/gamed", "health"]
    interval: 2s
    timeout: 3s
    retries: 5
    start_period: 15s
  networks:
    cluster:
      aliases: [gamed]
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

x-environment: &environment
  GAMED_CLUSTER: compose
  GAMED_LISTEN: 0.0.0.0:7300
  GAMED_MESH: 0.0.0.0:7301
  GAMED_GOSSIP: 0.0.0.0:7302
  GAMED_ADMIN: 0.0.0.0:7303
  GAMED_JOIN: dns+gamed:7302
  GAMED_EXPECT: "3"
  GAMED_DATA_DIR: /data
  GAMED_INSECURE: "true"
  # All players seem to come from one address, that of Docker's port forwarding.
  GAMED_CONNECTIONS_PER_ADDRESS: "off"
  GAMED_NEW_CONNECTIONS_PER_ADDRESS: "off"
  GAMED_LOG_LEVEL: ${GAMED_LOG_LEVEL:-info}

services:
  gamed-1:
    <<: *node
    environment:
      <<: *environment
      GAMED_NODE: gamed-1
      GAMED_ADVERTISE_PLAYERS: 127.0.0.1:${GAMED_PORT_1:-7301}
    volumes: ["gamed-1:/data"]
    ports:
      - "127.0.0.1:${GAMED_PORT_1:-7301}:7300"
      - "127.0.0.1:${GAMED_ADMIN_PORT_1:-7401}:7303"

  gamed-2:
    <<: *node
    environment:
      <<: *environment
      GAMED_NODE: gamed-2
      GAMED_ADVERTISE_PLAYERS: 127.0.0.1:${GAMED_PORT_2:-7302}
    volumes: ["gamed-2:/data"]
    ports:
      - "127.0.0.1:${GAMED_PORT_2:-7302}:7300"
      - "127.0.0.1:${GAMED_ADMIN_PORT_2:-7402}:7303"

  gamed-3:
    <<: *node
    environment:
      <<: *environment
      GAMED_NODE: gamed-3
      GAMED_ADVERTISE_PLAYERS: 127.0.0.1:${GAMED_PORT_3:-7303}
    volumes: ["gamed-3:/data"]
    ports:
      - "127.0.0.1:${GAMED_PORT_3:-7303}:7300"
      - "127.0.0.1:${GAMED_ADMIN_PORT_3:-7403}:7303"

  # More nodes: docker-compose --profile more up --detach --scale more=2. Their players connect through the ports above.
  more:
    <<: *node
    profiles: [more]
    environment:
      <<: *environment
      GAMED_ADVERTISE_PLAYERS: 127.0.0.1:${GAMED_PORT_1:-7301}
    volumes: ["/data"]

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    profiles: [metrics]
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=7d
    volumes:
      - ./prometheus:/etc/prometheus:ro
      - prometheus:/prometheus
    ports:
      - "127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"
    networks: [cluster]

  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.2.0}
    profiles: [metrics]
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true" # on 127.0.0.1 only, and nobody but an administrator can change anything
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/gamed.json
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/etc/grafana/dashboards:ro
    tmpfs: [/var/lib/grafana, /tmp]
    ports:
      - "127.0.0.1:${GRAFANA_PORT:-3000}:3000"
    networks: [cluster]

networks:
  cluster: {}

volumes:
  gamed-1: {}
  gamed-2: {}
  gamed-3: {}
  prometheus: {}
