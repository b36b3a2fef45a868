# One show on a hub and two islands, on one machine. docs/guides/islands.md explains it.
#
#   docker build --tag gamed:dev . && docker compose -f deploy/docker-compose.islands.yml up --detach
#   bin/gamed show start examples/questions.csv --name friday..4 --addr 127.0.0.1:7311
#
#   the host     http://127.0.0.1:7311/trivia/host.html?show=friday..4     the hub's console: http://127.0.0.1:7411
#   players      http://127.0.0.1:7312/trivia/?show=friday..4              and 7313
#   a fault      docker compose -f deploy/docker-compose.islands.yml stop bridge-east
#                That is half of the islands, so the show pauses. Start the bridge again, or give the island up on the host's page.
#
# Each cluster has one node here, one bridge, and no tokens. For a real show each is a secure cluster like that of compose.yaml, with two bridges.
#
# Variables: GAMED_IMAGE, GAMED_TOPIC, GAMED_PORT_1..3, GAMED_ADMIN_PORT_1.
version: "3.8"

x-container: &container
  image: ${GAMED_IMAGE:-gamed:dev}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: ["CMD", "/gamed", "node", "health"]
    interval: 2s
    start_period: 15s

x-environment: &environment
  GAMED_LISTEN: 0.0.0.0:7300
  GAMED_ADMIN: 0.0.0.0:7303
  GAMED_DATA_DIR: /data
  GAMED_INSECURE: "true"
  GAMED_GUESTS: "true"
  GAMED_ISLAND: "true"

services:
  hub:
    <<: *container
    environment:
      <<: *environment
      GAMED_NODE: hub
      GAMED_CLUSTER: hub
      GAMED_ADVERTISE_PLAYERS: 127.0.0.1:${GAMED_PORT_1:-7311}
    volumes: ["hub:/data"]
    ports:
      - "127.0.0.1:${GAMED_PORT_1:-7311}:7300"
      - "127.0.0.1:${GAMED_ADMIN_PORT_1:-7411}:7303"

  east:
    <<: *container
    environment:
      <<: *environment
      GAMED_NODE: east
      GAMED_CLUSTER: east
      GAMED_ADVERTISE_PLAYERS: 127.0.0.1:${GAMED_PORT_2:-7312}
    volumes: ["east:/data"]
    ports: ["127.0.0.1:${GAMED_PORT_2:-7312}:7300"]

  west:
    <<: *container
    environment:
      <<: *environment
      GAMED_NODE: west
      GAMED_CLUSTER: west
      GAMED_ADVERTISE_PLAYERS: 127.0.0.1:${GAMED_PORT_3:-7313}
    volumes: ["west:/data"]
    ports: ["127.0.0.1:${GAMED_PORT_3:-7313}:7300"]

  bridge-east:
    <<: *container
    command: [room, bridge, "${GAMED_TOPIC:-trivia:friday..4}", --hub-addr=hub:7300, --addr=east:7300, --admin=0.0.0.0:7303]

  bridge-west:
    <<: *container
    command: [room, bridge, "${GAMED_TOPIC:-trivia:friday..4}", --hub-addr=hub:7300, --addr=west:7300, --admin=0.0.0.0:7303]

volumes:
  hub: {}
  east: {}
  west: {}
