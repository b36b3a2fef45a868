# One node on each of several hosts. It is always secure. The published ports may differ from those inside the container.
#
# 1. Build the image (docker build --tag gamed:dev .), and bring it to all hosts. Make the secrets once, on your own machine:
#
#      mkdir secrets
#      docker run --rm --user "$(id -u)" --volume "$PWD/secrets:/secrets" gamed:dev init /secrets --hosts play.example.com
#
# 2. Give each host this file as compose.yaml, and a copy of secrets/node as ./node. Keep the rest of secrets to yourself.
#
# 3. Write a file .env beside them, and run "docker compose up --detach":
#
#      GAMED_NODE=gamed-1
#      GAMED_ADVERTISE=10.0.0.1                               # where the other hosts reach this one
#      GAMED_JOIN=10.0.0.1:7302,10.0.0.2:7302,10.0.0.3:7302   # the published gossip ports
#      GAMED_HOST=play.example.com                            # where players reach this host; the certificate must have this name
#      GAMED_USER=1000                                        # the owner of ./node; not root
#
# Optional: GAMED_PORT (7300), GAMED_MESH_PORT (7301), GAMED_GOSSIP_PORT (7302), GAMED_CONSOLE_PORT (7303, on 127.0.0.1),
# GAMED_BIND and GAMED_MESH_BIND (the addresses on which the ports for players and for nodes are published: all),
# GAMED_EXPECT (3), GAMED_ZONE, GAMED_GUESTS, GAMED_GAMES, GAMED_IMAGE, GAMED_MEMORY, GAMED_NOFILE.
#
# To upgrade, change GAMED_IMAGE and run "docker compose up --detach" on one host after the other.
# Between them, wait for "gamed check --ignore settings": the nodes may differ until the last one is replaced.

services:
  gamed:
    image: ${GAMED_IMAGE:-gamed:dev}
    restart: unless-stopped
    user: ${GAMED_USER:-65532}
    environment:
      GAMED_CONFIG: /secrets/node/gamed.yaml
      GAMED_NODE: ${GAMED_NODE:?give this node a name in .env}
      GAMED_LISTEN: 0.0.0.0:7300
      GAMED_MESH: 0.0.0.0:7301
      GAMED_GOSSIP: 0.0.0.0:7302
      GAMED_ADMIN: 0.0.0.0:7303
      GAMED_ADVERTISE: ${GAMED_ADVERTISE:?say in .env where the other hosts reach this one}
      GAMED_ADVERTISE_MESH_PORT: ${GAMED_MESH_PORT:-7301}
      GAMED_ADVERTISE_GOSSIP_PORT: ${GAMED_GOSSIP_PORT:-7302}
      GAMED_ADVERTISE_PLAYERS: ${GAMED_HOST:?say in .env where players reach this host}:${GAMED_PORT:-7300}
      GAMED_JOIN: ${GAMED_JOIN:?list the gossip addresses of the hosts in .env}
      GAMED_EXPECT: ${GAMED_EXPECT:-3}
      GAMED_ZONE: ${GAMED_ZONE:-}
      GAMED_GUESTS: ${GAMED_GUESTS:-true}
      GAMED_GAMES: ${GAMED_GAMES:-}
      GAMED_DATA_DIR: /data
      GAMED_INSECURE: "false" # the node refuses to start with settings that were made for loopback
    volumes: ["data:/data", "./node:/secrets/node:ro"]
    ports:
      - "${GAMED_BIND:-0.0.0.0}:${GAMED_PORT:-7300}:7300"
      - "${GAMED_MESH_BIND:-0.0.0.0}:${GAMED_MESH_PORT:-7301}:7301"
      - "${GAMED_MESH_BIND:-0.0.0.0}:${GAMED_GOSSIP_PORT:-7302}:7302"
      - "${GAMED_MESH_BIND:-0.0.0.0}:${GAMED_GOSSIP_PORT:-7302}:7302/udp"
      - "127.0.0.1:${GAMED_CONSOLE_PORT:-7303}:7303"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: ${GAMED_MEMORY:-1g}
    pids_limit: 512
    ulimits:
      nofile:
        soft: ${GAMED_NOFILE:-20000}
        hard: ${GAMED_NOFILE:-20000}
    # A node that is stopped moves its players first (--drain-timeout 60s).
    stop_grace_period: 70s
    logging:
      driver: json-file
      options: {max-size: 10m, max-file: "3"}

volumes:
  data: {}
