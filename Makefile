# gamed: build, test, run. `make help` lists the targets.

VERSION  ?= $(shell git describe --tags --always --dirty 2>/dev/null)
FUZZTIME ?= 2000x
MINUTES  ?= 10
CASES    ?= quorum_files|shows_new_postgres|shows_mixed_files
RUNS     ?= 3
RELEASER := v2.20.7
LINT     := v2.16.0
TESTSUM  := v1.13.0
GOBIN    := $(shell go env GOPATH)/bin

.DEFAULT_GOAL := help
.PHONY: help build test test-ci test-full race soak loadtest big-show lint fuzz bench bench-check kubernetes-test drills
.PHONY: check format clean

# Targets without ## are for maintainers. CONTRIBUTING.md lists them.
help:
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# Profile-guided optimization saves 2 to 4 % of the CPU time per message. The file is not named default.pgo, because then every test that
# builds gamed would compile all packages a second time.
PGO ?= cmd/gamed/cpu.pgo
RELEASE_FLAGS ?= -trimpath -pgo $(PGO)
BUILD := CGO_ENABLED=0 go build $(RELEASE_FLAGS)

build: ## the static binary bin/gamed
	$(BUILD) -ldflags '-s -w -X main.version=$(VERSION)' -o bin/gamed ./cmd/gamed

.PHONY: release-check
release-check: ## all that a release must pass, in some hours; STEPS='ci full mutants soak' selects
	bash .ci/release-check $(STEPS)

.PHONY: release
# A commit without a tag gets the release that the source names, marked as coming before it.
release: export RELEASE ?= $(shell git describe --tags --exact-match 2>/dev/null || \
	echo "$$(grep -om1 '[0-9]\+\.[0-9]\+\.[0-9]\+' internal/cli/release.go)-dev.g$$(git rev-parse --short HEAD)")
release: $(GOBIN)/goreleaser ## archives for Linux, macOS and Windows, Debian packages and checksums, in dist
	$(GOBIN)/goreleaser release --snapshot --clean --timeout 2h

$(GOBIN)/goreleaser:
	go install github.com/goreleaser/goreleaser/v2@$(RELEASER)

.PHONY: rename
# The module has no public address yet. Other texts that begin with its name, such as the label of gossip, must stay as they are.
rename: OLD = $(shell go list -m)
rename: ## give the module a new path: make rename MODULE=example.com/studio/gamed
	@test -n "$(MODULE)" || { echo 'say the new path: make rename MODULE=example.com/studio/gamed' >&2; exit 2; }
	git ls-files -z '*.go' '*.md' '*go.mod' | xargs -0 perl -pi -e ' \
		s{^(\s*(?:import )?(?:\w+ )?"|module |const module = ")\Q$(OLD)\E(?=(?:/[\w/-]+)?"?$$)}{$${1}$(MODULE)}; \
		s{(["\s])\Q$(OLD)\E/(?=cmd/|internal/|client\b|games?\b)}{$${1}$(MODULE)/}g'
	gofmt -w .

test: ## the quick tier of the tests: go test ./...; needs only Go
	go test ./...

.PHONY: test-frozen
# The quick tier without its smoke test, RUNS (3) times, while each test process is stopped for 4 s in every 10.
test-frozen:
	for run in $$(seq $(RUNS)); do go test -count=1 -exec "bash '$(CURDIR)/.ci/freeze'" -skip '^TestSmoke$$' ./... || exit; done

test-ci: $(GOBIN)/gotestsum ## the ci tier: every promised test, with few players; needs root and Docker
	bash .ci/test ci '$(value ONLY)'

test-full: $(GOBIN)/gotestsum ## the full tier: all cases, with large sizes; ONLY=regexp selects
	bash .ci/test full '$(value ONLY)'

.PHONY: times gotestsum
times: $(GOBIN)/gotestsum ## report real times beside the previous release's; some idle hours; ONLY=regexp selects
	bash .ci/times '$(value ONLY)'

gotestsum: $(GOBIN)/gotestsum
$(GOBIN)/gotestsum:
	GOBIN=$(GOBIN) go install gotest.tools/gotestsum@$(TESTSUM)

RACE := -race -tags integration,pebblegozstd

# The race detector runs the packages whose code or tests start a goroutine, or use a lock or an atomic.
CONCURRENCY := ^[[:space:]]*go [a-zA-Z]|\.Go\b|AfterFunc|"sync(/atomic)?"
CONCURRENT = $(patsubst .%/,$(shell go list -m)%,$(dir $(shell grep -rlE --include='*.go' '$(CONCURRENCY)' .)))
# It leaves out the simulations: most use a single goroutine, so they have no races. Those of whole clusters in one synctest bubble crashed
# the race detector's runtime (Go 1.26.8). A node needs several times the CPU time here. If many run at once, they miss their heartbeats.
NO_RACE := %/deploy %/scenario %/gamed-load %/faults %/hostile %/show %/console %/arch %/conformance %/upgrades %/sim %/odds
RACE_PACKAGES = $(filter-out $(NO_RACE),$(filter $(CONCURRENT),$(shell go list -tags integration ./...)))
race:
	GAMED_TIER=$${GAMED_TIER:-ci} CGO_ENABLED=1 go test -p 2 -parallel 2 $(RACE) -vet=off -skip '^TestSim' $(RACE_PACKAGES)

# .ci/run fills the build cache with this while other tests wait. It compiles the packages and their tests, and links nothing.
.PHONY: race-build
race-build:
	CGO_ENABLED=1 go list -export -deps -test $(RACE) $(RACE_PACKAGES) >/dev/null

.PHONY: mutants
mutants: ## plant each bug of test/mutants, and fail unless the tests catch it; ONLY=regexp selects
	go run ./test/mutants '$(value ONLY)'

.PHONY: hunt
hunt: ## MINUTES (10) of the simulator's fresh seeds on all cores; ends with a line to replay each failure; ONLY=regexp selects
	go run ./test/hunt -minutes $(MINUTES) -only '$(value ONLY)'

soak: ## MINUTES (10) of random faults under load; looks for leaks; prints its seed and timeline
	GAMED_TIER=full GAMED_MINUTES=$(MINUTES) GAMED_SEED=$${GAMED_SEED:-$$(date +%s)} \
		go test -tags integration -count=1 -v -timeout 0 ./test/faults -run '^TestSoak$$/($(CASES))'

# The limits are for two cores that the nodes, the players and other work share. They find a cluster that stalls, not one that got 10 % slower.
# They apply only with GAMED_TIER=full, as in make bench-check. LOAD_FLAGS overrides them.
P99 = $(if $(filter full,$(GAMED_TIER)),--max-p99 $(1))
LOAD := bin/gamed load
override LOAD_FLAGS := $(if $(GAMED_SEED),--seed $(GAMED_SEED)) $(LOAD_FLAGS)
loadtest: build ## short load tests: a show over islands with a kill, chat, logins
	$(LOAD) show --kind elimination --players 300 --islands 2 --branches 4 --questions 2 --fault '1s:kill n2' --max-errors 0.1% $(LOAD_FLAGS)
	$(LOAD) chat --stages 4s:200 $(call P99,250ms) --max-errors 0.1% $(LOAD_FLAGS)
	$(LOAD) connect-storm --players 1000 --stages 2s:500 $(call P99,500ms) --max-errors 0.1% $(LOAD_FLAGS)
# The tests already check that these two are exact after a kill. Only their latency is news.
ifeq ($(GAMED_TIER),full)
	$(LOAD) show --players 500 --generators 2 --questions 4 --fault '2s:kill n2' --max-p99 1s --max-errors 0.1% $(LOAD_FLAGS)
	$(LOAD) bank --stages '1s:0-1000, 4s:1000' --fault '2s:kill n2' --max-p99 1s --max-errors 0.1% $(LOAD_FLAGS)
endif

# ALONE runs a command in a new network, where that is allowed. Otherwise Docker's firewall remembers each connection, and its table fills up.
ALONE = $(if $(shell unshare -rn ip link set lo up 2>/dev/null && echo works),unshare -rn sh -c 'ip link set lo up && exec "$$@"' --)
big-show: build ## 12,000 players with TLS on 4 nodes, one of them killed; writes bin/big-show.html
	rm -rf bin/big-show
	$(ALONE) $(LOAD) show --players 12000 --branches 4 --nodes 4 --node-arg='--data-dir=bin/big-show/{node}' \
		--secure --websocket --round-trip 100ms --at-once \
		--questions 2 --seconds 20 --pause 5 --fault '7s:kill n2' --max-errors 0% --html bin/big-show.html $(LOAD_FLAGS)
	rm -rf bin/big-show

lint: $(GOBIN)/golangci-lint ## gofmt, go vet, golangci-lint
	@test -z "$$(gofmt -l $$(git ls-files '*.go'))" || { gofmt -l $$(git ls-files '*.go'); echo 'lint: run make format'; exit 1; }
	go vet -tags integration ./...
	$(GOBIN)/golangci-lint run

$(GOBIN)/golangci-lint:
	go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT)

.PHONY: govulncheck
# Known vulnerabilities in the libraries that gamed calls; needs the database at vuln.go.dev, or VULNDB.
govulncheck:
	bash .ci/govulncheck

# Every fuzz target, FUZZTIME inputs (2000x), or guided by coverage for so long (10m).
fuzz:
	bash .ci/fuzz $(FUZZTIME)

# It needs gcc and Python 3. With FULL=1 it takes 25 minutes.
bench: build ## measure next to C, Redis, PostgreSQL and Erlang, into docs; 13 minutes, or FULL=1
	$(MAKE) -s -C test/bench
	$(BUILD) -o bin/faulty ./test/bench/faulty
	test/bench/performance.py --gamed bin/gamed --faulty bin/faulty --docs docs $(if $(FULL),--full)

# Compares the costs of this build with its predecessor's, RUNS (3) times for ten minutes. ONLY='show echo16' selects measurements.
bench-check: build bin/gamed-predecessor
	$(MAKE) -s -C test/bench
	go test -tags integration ./internal/player -run '^$$' -bench TypedCall -benchtime 1x
	$(if $(ONLY),,GAMED_TIER=full $(MAKE) loadtest)
	test/bench/compare.py $(ONLY) --gamed bin/gamed --predecessor bin/gamed-predecessor --runs $(RUNS)

bin/gamed-predecessor: test/upgrades/predecessor
	source=$$(mktemp -d) && trap 'rm -rf "$$source"' EXIT && git archive $$(cat $<) | tar -x -C "$$source" && \
		$(MAKE) -C "$$source" build VERSION=predecessor && mkdir -p bin && cp "$$source/bin/gamed" $@

.PHONY: pgo
# Records the profile with which build optimizes; half a minute on an idle machine.
pgo: build
	$(MAKE) -s -C test/bench
	test/bench/pgo.py --gamed bin/gamed --out cmd/gamed/cpu.pgo

# The manifests, decoded strictly and tried with this binary; a module of its own.
kubernetes-test: build
	cd deploy/kubernetes && GAMED=$(CURDIR)/bin/gamed go test -count=1 ./...

drills: build ## crash, split, drain and upgrade the cluster of compose.yaml, under load; five minutes
	deploy/drills/drill.sh all

check: build lint test ## what a change must pass before it is sent

format: ## gofmt and go generate
	gofmt -w $$(git ls-files '*.go')
	go generate ./...

clean: ## remove what was built
	rm -rf bin dist
