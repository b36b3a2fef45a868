# The cluster of docker-compose.yml with all security on: `make up SECURE=1`, `make down SECURE=1`. Players need a token and TLS, nodes
# show each other certificates, gossip is encrypted, the admin ports ask for a token.
#
#   make up SECURE=1                    makes the keys in deploy/secrets (see secrets.sh) and starts three nodes
#   bin/gamed token --auth-key-file deploy/secrets/sign.json --cluster compose --role host ann > ann.token
#   bin/gamed play --addr 127.0.0.1:7301 --tls-ca deploy/secrets/ca.pem --token-file ann.token
#   bin/gamed members --admin 127.0.0.1:7401 --admin-token-file deploy/secrets/viewer.token
#   bin/gamed drain gamed-2 --admin 127.0.0.1:7401 --admin-token-file deploy/secrets/operator.token
#
# Each node sees one directory, read-only, with what it needs and no other node's key. Single files would not work: a container does not
# see when a mounted file is replaced.
#
# Variables: those of docker-compose.yml; GAMED_SECRETS (directory of the keys), GAMED_USER (the user that runs the nodes and owns the
# keys, never root; the Makefile sets it).
version: "3.8"

x-secure: &secure
  GAMED_INSECURE: "false"
  GAMED_AUTH: jwt
  GAMED_AUTH_KEY_FILE: /run/gamed/auth.json
  GAMED_TLS_CERT: /run/gamed/players.pem
  GAMED_TLS_KEY: /run/gamed/players.key
  GAMED_GOSSIP_KEY_FILE: /run/gamed/gossip.key
  GAMED_MESH_CA: /run/gamed/ca.pem
  GAMED_MESH_CERT: /run/gamed/node.pem
  GAMED_MESH_KEY: /run/gamed/node.key
  GAMED_ADMIN_TOKEN_FILE: /run/gamed/admin.tokens

services:
  gamed-1:
    extends: {file: docker-compose.yml, service: gamed-1}
    user: ${GAMED_USER:-65532:65532}
    environment: *secure
    volumes: ["${GAMED_SECRETS:-./secrets}/gamed-1:/run/gamed:ro"]

  gamed-2:
    extends: {file: docker-compose.yml, service: gamed-2}
    user: ${GAMED_USER:-65532:65532}
    environment: *secure
    volumes: ["${GAMED_SECRETS:-./secrets}/gamed-2:/run/gamed:ro"]

  gamed-3:
    extends: {file: docker-compose.yml, service: gamed-3}
    user: ${GAMED_USER:-65532:65532}
    environment: *secure
    volumes: ["${GAMED_SECRETS:-./secrets}/gamed-3:/run/gamed:ro"]

  # --profile metrics. It shows the nodes the viewer's token, and sees no other secret.
  prometheus:
    extends: {file: docker-compose.yml, service: prometheus}
    command:
      - --config.file=/etc/prometheus/prometheus.secure.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=7d
    volumes: ["${GAMED_SECRETS:-./secrets}/prometheus:/run/gamed:ro"]

  grafana:
    extends: {file: docker-compose.yml, service: grafana}

networks:
  cluster: {}

volumes:
  gamed-1: {}
  gamed-2: {}
  gamed-3: {}
  prometheus: {}
