# The image of the server: one static binary and the public CA roots. It has no shell, and runs as the user 65532.
ARG GO_IMAGE=golang:1.27
ARG PGO=cmd/gamed/cpu.pgo

FROM ${GO_IMAGE} AS modules
ENV CGO_ENABLED=0
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download

# This stage runs after every change of the source, but its result changes only with the imports or the profile.
FROM modules AS imports
ARG PGO
COPY . .
RUN mkdir /imports && go list -deps -f '{{if not (and .Module .Module.Main)}}{{.ImportPath}}{{end}}' ./cmd/gamed >/imports/packages.txt \
    && if [ -f "$PGO" ]; then cp --parents "$PGO" /imports; fi

# The dependencies have a layer of their own. Go reuses them only if both builds have the same -trimpath and the same profile.
FROM modules AS build
ARG PGO
COPY --from=imports /imports/ ./
RUN go build -trimpath -pgo "$PGO" $(cat packages.txt)
COPY . .
ARG PACKAGE=./cmd/gamed
ARG VERSION=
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
