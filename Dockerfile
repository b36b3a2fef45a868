# The image of the server: one static binary and the public CA roots. It has no shell, and runs as the user 65532.
ARG GO_IMAGE=golang:1.26

FROM ${GO_IMAGE} AS build
ENV CGO_ENABLED=0
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG PACKAGE=./cmd/gamed
ARG PGO=cmd/gamed/cpu.pgo
ARG VERSION=unknown
RUN go build -trimpath -buildvcs=false -pgo "$PGO" -ldflags "-s -w -X main.version=$VERSION" -o /gamed "$PACKAGE"
# A new volume gets the owner and the mode of the directory on which it is mounted. Any user may write /data.
RUN mkdir -p /volumes/secrets/node /volumes/secrets/monitoring && mkdir -m 1777 /volumes/data

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build --chown=65532:65532 /volumes/ /
COPY --from=build /gamed /gamed
USER 65532:65532
# players, mesh, gossip (TCP and UDP), admin
EXPOSE 7300 7301 7302 7302/udp 7303
HEALTHCHECK --interval=5s --timeout=3s --start-period=15s --retries=3 CMD ["/gamed", "node", "health"]
ENTRYPOINT ["/gamed"]
