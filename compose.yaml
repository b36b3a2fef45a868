# Three nodes on one machine, behind one address. It works with today's Compose and with docker-compose 1.29.
#
#   docker compose up                                   players: 127.0.0.1:7300 (TCP, WebSocket, pages); console: http://127.0.0.1:7303
#   docker compose --profile monitoring up --detach     adds Grafana (http://127.0.0.1:3000), Prometheus and Alertmanager
#   docker compose --profile backup up --detach         adds a daily backup into ./backups
#   docker compose run --rm load                        a load test
#   ./cluster.sh                                        check, scale, upgrade, roll back, back up, restore, renew certificates
#
# .env.example has the settings. Accounts, rooms and keys are in named volumes. "down --volumes" deletes them, and so does a prune while
# the cluster is stopped. docs/guides/compose.md has a checklist for production.

x-locked: &locked
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

x-open-files: &open-files
  nofile:
    soft: ${GAMED_NOFILE:-20000}
    hard: ${GAMED_NOFILE:-20000}

# An older release may lack a helper's command. So beside nodes of an older release, cluster.sh leaves the helpers on their newer image.
x-helper-image: &helper-image ${GAMED_IMAGE:-gamed:dev}${GAMED_HELPER_SUFFIX:-}

x-after-init: &after-init
  init:
    condition: service_healthy

x-alerting: &alerting
  GAMED_ALERTS_TO: ${GAMED_ALERTS_TO:-}
  GAMED_SMTP: ${GAMED_SMTP:-}
  GAMED_HEARTBEAT_URL: ${GAMED_HEARTBEAT_URL:-}

x-node: &node
  <<: *locked
  image: ${GAMED_IMAGE:-gamed:dev}
  pull_policy: never
  restart: unless-stopped
  depends_on: *after-init
  labels:
    gamed.role: node
    gamed.bind: ${GAMED_BIND:-127.0.0.1} # a change replaces the nodes, so that they read the new settings of init
  # Any flag of "gamed serve --help" can be added here. The node's name is its hostname.
  environment:
    GAMED_CONFIG: /secrets/node/gamed.yaml
    GAMED_LISTEN: 0.0.0.0:7300
    GAMED_MESH: 0.0.0.0:7301
    GAMED_GOSSIP: 0.0.0.0:7302
    GAMED_ADMIN: 0.0.0.0:7303
    GAMED_JOIN: dns+gamed:7302
    GAMED_EXPECT: "3"
    GAMED_DATA_DIR: /data
    # Only the proxy connects to the player port, and it names the player's address. Players come back through it.
    GAMED_PROXY_NETWORKS: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
    GAMED_ADVERTISE_PLAYERS: "off"
    GAMED_GUESTS: ${GAMED_GUESTS:-true}
    GAMED_GAMES: ${GAMED_GAMES:-}
    GAMED_LOG_LEVEL: ${GAMED_LOG_LEVEL:-info}
  networks:
    default:
      aliases: [gamed] # this name resolves to all nodes
  # The node keeps a budget within this limit (docs/guides/memory.md), so that the kernel need not kill it.
  mem_limit: ${GAMED_MEMORY:-1g}
  pids_limit: 512
  ulimits: *open-files
  # A node that is stopped moves its players first (--drain-timeout 60s).
  stop_grace_period: 70s
  healthcheck:
    test: ["CMD", "/gamed", "node", "health"]
    interval: 5s
    timeout: 10s
    retries: 3
    start_period: 2m

services:
  # Builds the image, makes the secrets at the first start, and writes the settings of the nodes and of Alertmanager.
  # Then it keeps running, renews certificates, and keeps a prune from deleting the volume "secrets".
  # If "up" calls it unhealthy, read: docker compose logs init
  init:
    <<: *locked
    image: *helper-image
    pull_policy: never
    build:
      context: .
      args:
        GO_IMAGE: ${GO_IMAGE:-golang:1.27}
    entrypoint: [/gamed, init, /secrets, "--bind=${GAMED_BIND:-127.0.0.1}", "--hosts=${GAMED_HOSTS:-localhost}"]
    environment:
      <<: *alerting
      GAMED_DOMAIN: ${GAMED_DOMAIN:-} # never give it to a node, which would read it as --domain
      GAMED_PORT: ${GAMED_PORT:-7300}
      GAMED_INIT_ACME_FILE: /data/current.pem
      GAMED_INIT_HOLD: 127.0.0.1:7303
    restart: unless-stopped
    network_mode: none
    healthcheck:
      test: ["CMD", "/gamed", "node", "health"]
      interval: 3s
      timeout: 10s
      retries: 3
      start_period: 1m
    volumes: ["secrets:/secrets", "node-secrets:/secrets/node", "monitoring-secrets:/secrets/monitoring", "acme:/data:ro"]

  gamed-1:
    <<: *node
    hostname: gamed-1
    volumes: ["gamed-1:/data", "node-secrets:/secrets/node:ro"]

  gamed-2:
    <<: *node
    hostname: gamed-2
    volumes: ["gamed-2:/data", "node-secrets:/secrets/node:ro"]

  gamed-3:
    <<: *node
    hostname: gamed-3
    volumes: ["gamed-3:/data", "node-secrets:/secrets/node:ro"]

  # "./cluster.sh scale 5" adds these two, and "./cluster.sh scale 3" removes them.
  gamed-4:
    <<: *node
    profiles: [more]
    hostname: gamed-4
    volumes: ["gamed-4:/data", "node-secrets:/secrets/node:ro"]

  gamed-5:
    <<: *node
    profiles: [more]
    hostname: gamed-5
    volumes: ["gamed-5:/data", "node-secrets:/secrets/node:ro"]

  proxy:
    <<: *locked
    image: ${HAPROXY_IMAGE:-haproxy:3.2-alpine}
    restart: unless-stopped
    depends_on: [gamed-1, gamed-2, gamed-3]
    user: "65532:65532"
    entrypoint: [haproxy, -W, -db, -f, /etc/gamed/haproxy.cfg]
    environment:
      # The proxy reads only how this begins. With the domain appended, "up" replaces a proxy whose rules may be older than the service
      # acme. A variable of its own would also replace the proxies of all clusters that have no domain.
      GAMED_BIND: ${GAMED_BIND:-127.0.0.1}${GAMED_DOMAIN:-}
      # Enough for five full nodes. It is no ulimit, because a container does not start with more than the host allows.
      GAMED_PROXY_NOFILE: ${GAMED_PROXY_NOFILE:-201000}
    volumes:
      - ./deploy/compose/haproxy.cfg:/etc/gamed/haproxy.cfg:ro
      - ./deploy/compose/capacity.lua:/etc/gamed/capacity.lua:ro
    ports:
      - "${GAMED_BIND:-127.0.0.1}:${GAMED_PORT:-7300}:7300"
      - "127.0.0.1:${GAMED_CONSOLE_PORT:-7303}:7303"
    stop_signal: SIGTERM # the image's own signal waits until all players have left

  # Gets and renews the certificate of GAMED_DOMAIN, which init then gives to the nodes. It faces the internet, so it has no other secret.
  acme:
    <<: *locked
    profiles: [acme]
    image: *helper-image
    pull_policy: never
    restart: unless-stopped
    depends_on: [proxy]
    labels:
      gamed.published: ${GAMED_BIND:-127.0.0.1}:${GAMED_PORT:-7300} # a correction replaces the container, so that it retries at once
    command: [certs, acme, /data, "--domain=${GAMED_DOMAIN:-}", "--acme-directory=${GAMED_ACME_DIRECTORY:-}"]
    volumes: ["acme:/data"]

  # The operators' commands, with the admin's token: docker compose run --rm cli node list
  cli:
    <<: *locked
    profiles: [cli]
    image: ${GAMED_IMAGE:-gamed:dev}
    pull_policy: never
    environment:
      GAMED_SERVER: proxy:7303
      GAMED_ADMIN_TOKEN_FILE: /secrets/admin.token
      GAMED_AUTH_KEY_FILE: /secrets/auth.json
    command: [check]
    healthcheck: {disable: true}
    logging: {driver: none} # backups and tokens pass through its output
    volumes: ["secrets:/secrets", "node-secrets:/secrets/node"]

  backup:
    <<: *locked
    profiles: [backup]
    image: *helper-image
    pull_policy: never
    restart: unless-stopped
    depends_on: [proxy]
    # The directory may belong to anybody. These two rights let it write there, and give each file to the directory's owner.
    user: "0:0"
    cap_add: [DAC_OVERRIDE, CHOWN]
    environment:
      GAMED_SERVER: proxy:7303
      GAMED_ADMIN_TOKEN_FILE: /secrets/backup.token
    command: [backup, /backups, "--every=${GAMED_BACKUP_EVERY:-24h}", "--keep=${GAMED_BACKUP_KEEP:-14}", "--metrics=0.0.0.0:7304"]
    healthcheck: {disable: true}
    volumes: ["${GAMED_BACKUP_DIR:-./backups}:/backups", "secrets:/secrets:ro"]

  # It plays without tokens, so it is for a cluster on loopback. Add flags like this: docker compose run --rm load --players 2000
  # After a change of the scenario, run: docker compose build load
  load:
    <<: *locked
    profiles: [load]
    image: ${GAMED_IMAGE:-gamed:dev}-load
    pull_policy: never
    build:
      context: .
      args:
        GO_IMAGE: ${GO_IMAGE:-golang:1.27}
        PACKAGE: ./loadtest/cmd/gamed-load
    entrypoint: [/gamed, bank, "--addr=proxy:7300"]
    depends_on:
      proxy: {condition: service_started}
      gamed-1: {condition: service_healthy}
    healthcheck: {disable: true}
    ulimits: *open-files

  prometheus:
    <<: *locked
    profiles: [monitoring]
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    restart: unless-stopped
    depends_on: *after-init
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=7d
      - --web.external-url=http://127.0.0.1:${PROMETHEUS_PORT:-9090}
    volumes:
      - ./deploy/prometheus:/etc/prometheus:ro
      - monitoring-secrets:/secrets/monitoring:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]

  alertmanager:
    <<: *locked
    profiles: [monitoring]
    image: ${ALERTMANAGER_IMAGE:-prom/alertmanager:v0.28.1}
    restart: unless-stopped
    depends_on: *after-init
    environment: *alerting # a change replaces the container, so that it reads the new settings of init
    command:
      - --config.file=/secrets/monitoring/alertmanager.yml
      - --storage.path=/alertmanager
      - --cluster.listen-address=
      - --web.external-url=http://127.0.0.1:${ALERTMANAGER_PORT:-9093}
    volumes:
      - monitoring-secrets:/secrets/monitoring:ro
      - alertmanager:/alertmanager
    ports: ["127.0.0.1:${ALERTMANAGER_PORT:-9093}:9093"]

  grafana:
    <<: *locked
    profiles: [monitoring]
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.2.0}
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true" # on 127.0.0.1 only, and nobody but an administrator can change anything
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/gamed.json
    volumes:
      - ./deploy/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./deploy/grafana/dashboards:/etc/grafana/dashboards:ro
    tmpfs: [/var/lib/grafana, /tmp]
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]

volumes:
  gamed-1: {}
  gamed-2: {}
  gamed-3: {}
  gamed-4: {}
  gamed-5: {}
  secrets: {} # the CA's key and the operators' tokens, which no node sees
  node-secrets: {}
  monitoring-secrets: {}
  acme: {}
  prometheus: {}
  alertmanager: {}
