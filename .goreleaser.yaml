# `make release` builds the archives, the Debian packages and their checksums into dist.
version: 2
project_name: gamed

builds:
  - main: ./cmd/gamed
    env: [CGO_ENABLED=0]
    goos: [linux, darwin, windows]
    goarch: [amd64, arm64]
    flags: [-trimpath, -pgo=cmd/gamed/cpu.pgo]
    ldflags: ["-s -w -X main.version=v{{ .Version }}"]
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - files: [LICENSE, README.md, CHANGELOG.md]
    format_overrides:
      - {goos: windows, formats: [zip]}

nfpms:
  - formats: [deb]
    maintainer: The gamed authors
    description: A live-game server that is a cluster out of the box
    license: Apache-2.0
    section: net
    contents:
      - {src: deploy/systemd/gamed.service, dst: /usr/lib/systemd/system/gamed.service}
      - {src: deploy/systemd/gamed.yaml, dst: /etc/gamed/gamed.yaml, type: config|noreplace}
      - {dst: /etc/gamed/secrets, type: dir, file_info: {mode: 0700}}
      - {src: LICENSE, dst: /usr/share/doc/gamed/copyright}

checksum:
  name_template: SHA256SUMS

# A snapshot is a build that GoReleaser does not publish. The Makefile gives it the version.
snapshot:
  version_template: '{{ trimprefix .Env.RELEASE "v" }}'
