# gamed: build, test, run. `make help` lists the targets.

VERSION  ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
IMAGE    ?= gamed:dev
FUZZTIME ?= 2000x
MINUTES  ?= 10
HOURS    ?= 24
POLICY   ?= quorum
STORES   ?= files,postgres
BENCH    ?= .
RUNS     ?= 3
N        ?= 10000000
SEED     ?= $(shell date +%s)
TARGETS  ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64
LINT     := v2.15.0
GOBIN    := $(shell go env GOPATH)/bin
# SECURE=1 turns on tokens, TLS, certificates and keys. They are created in deploy/secrets.
COMPOSE  := docker-compose -f deploy/docker-compose$(if $(SECURE),.secure).yml
# The container test has its own target: it needs Docker, and the race detector cannot find anything in it.
PACKAGES  = $(shell go list ./... | grep -v '/deploy$$')

# The targets also run the tests that plain go test skips because they take long.
export GAMED_LONG := 1
export GAMED_IMAGE := $(IMAGE)
# The containers run as the user who runs make, so that they can read deploy/secrets. They never run as root.
export GAMED_USER ?= $(shell [ "$$(id -u)" = 0 ] && echo 65532:65532 || echo "$$(id -u):$$(id -g)")

.DEFAULT_GOAL := help
.PHONY: help build test race seeds sim sim-large sim-long faults soak loadtest big-show lint fuzz mutations bench bench-check microbench image secrets compose-test kubernetes-test alerts drills up upgrade down check format clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

# Profile-guided optimization saves 2 to 4 % of the CPU time per message. The file is not named default.pgo, because then every test that
# builds gamed would compile all packages a second time.
PGO ?= loadtest/bench/cpu.pgo
RELEASE_FLAGS ?= -trimpath -pgo $(PGO)
BUILD := CGO_ENABLED=0 go build $(RELEASE_FLAGS)

build: ## the static binary bin/gamed
	$(BUILD) -ldflags '-s -w -X main.version=$(VERSION)' -o bin/gamed ./cmd/gamed

.PHONY: release
release: ## an archive for each of TARGETS (Linux, macOS, Windows; amd64, arm64) in dist, with SHA256SUMS; needs tar and zip
	rm -rf dist
	set -e; for target in $(TARGETS); do \
		os=$${target%/*} arch=$${target#*/}; name=gamed-$(VERSION)-$$os-$$arch; \
		GOOS=$$os GOARCH=$$arch $(BUILD) -ldflags '-s -w -X main.version=$(VERSION)' -o dist/$$name/ ./cmd/gamed; \
		cp LICENSE README.md CHANGELOG.md dist/$$name; \
		if [ $$os = windows ]; then (cd dist && zip -qr $$name.zip $$name); else tar -C dist -czf dist/$$name.tar.gz $$name; fi; \
		rm -r dist/$$name; \
	done
	cd dist && shasum -a 256 gamed-* >SHA256SUMS

.PHONY: rename
# The module has no public address yet. Other texts that begin with its name, such as the label of gossip, must stay as they are.
rename: OLD = $(shell go list -m)
rename: ## give the module the path MODULE, for example make rename MODULE=example.com/studio/gamed
	@test -n "$(MODULE)" || { echo 'say the new path: make rename MODULE=example.com/studio/gamed' >&2; exit 2; }
	git ls-files -z '*.go' '*.md' '*go.mod' | xargs -0 perl -pi -e ' \
		s{^(\s*(?:import )?(?:\w+ )?"|module |const module = ")\Q$(OLD)\E(?=(?:/[\w/-]+)?"?$$)}{$${1}$(MODULE)}; \
		s{(["\s])\Q$(OLD)\E/(?=cmd/|internal/|client\b|games?\b)}{$${1}$(MODULE)/}g'
	gofmt -w .

# Many tests wait for real nodes, so four packages run in parallel.
test: ## all tests but the container test
	go test -p 4 $(PACKAGES)

RACE := -race -tags pebblegozstd

# .ci/run fills the build cache with this while other tests wait.
.PHONY: race-build
race-build:
	CGO_ENABLED=1 go build $(RACE) ./...

# Without the simulations: most use a single goroutine, so they have no races. Those of whole clusters in one synctest bubble crashed the
# race detector's runtime (Go 1.26.8). The games, agreement, placement and deliver start no goroutine.
# A node needs several times the CPU time here. If many run at once, they miss their heartbeats.
race: ## the same under the race detector (needs gcc), without the simulations and the tests that only watch other processes
	CGO_ENABLED=1 go test -p 2 -parallel 2 $(RACE) -vet=off -short -skip '^TestSim' $(filter-out %/scenario %/gamed-load %/faults %/hostile %/console %/arch %/conformance %/consensus %/placement %/deliver,$(filter-out $(shell go list -m)/games/%,$(PACKAGES)))

seeds: ## the simulations that take seeds, GAMED_SIM_SEEDS of them
	go test -count=1 -timeout 0 -run Sim ./test/sim ./internal/replica

sim: ## the simulations (tests named Sim…), run anew; a failure prints its seed
	go test -count=1 -run Sim $(filter-out %/internal/cluster,$(PACKAGES))
	go test -count=1 -run Sim ./internal/cluster -sim.all
	GAMED_SIM_SEEDS=$${GAMED_SIM_SEEDS:-100} go test -count=1 -run 'TestSim$$|SimPartitions' ./test/sim ./internal/replica

faults: ## kills, splits, pauses, drains of real processes, in full and with the promised times; needs an idle machine, root, iproute2, nftables
	go test -count=1 -v -timeout 60m ./test/faults -faults.all -faults.seed $(SEED)
	go test -count=1 -v -timeout 30m ./test/hostile -hostile.all -hostile.seed $(SEED)
	go test -count=1 -v -parallel 1 -timeout 30m ./internal/node -node.all
	go test -count=1 -v ./cmd/gamed/stock -run NewGame -stock.all
	go test -count=1 -v ./test/console -console.all
	go test -count=1 -v -timeout 30m ./test/show -show.all
	go test -count=1 -v -timeout 30m ./games/trivia -run 'SimIslands|TheLead' -islands.all
	go test -count=1 -v ./test/conformance -run Proxies -proxies.all
	go test -count=1 -v -timeout 30m ./loadtest/scenario -loadtest.long

soak: ## MINUTES (10) of faults under load, two at a time, POLICY quorum or available, a cluster for each of STORES; prints its seed and timeline
	go test -count=1 -v -timeout 0 ./test/faults -run '^TestSoak$$' -minutes $(MINUTES) -policy $(POLICY) -stores $(STORES) -faults.seed $(SEED)

bin/gamed-load: build FORCE
	$(BUILD) -o $@ ./loadtest/cmd/gamed-load

.PHONY: FORCE
FORCE:

# The limits are for two cores that the nodes, the players and other work share. They find a cluster that stalls, not one that got 10 % slower.
# LOAD_FLAGS overrides them.
LOAD := bin/gamed-load
loadtest: bin/gamed-load ## quick load tests with limits: a show with a kill, deposits with a kill, chat, logins; half a minute
	$(LOAD) show --gamed bin/gamed --players 500 --generators 2 --questions 4 --fault '2s:kill n2' --max-p99 1s --max-errors 0.1% $(LOAD_FLAGS)
	$(LOAD) show --gamed bin/gamed --players 300 --islands 2 --branches 4 --questions 2 --fault '1s:kill n2' --max-errors 0.1% $(LOAD_FLAGS)
	$(LOAD) bank --gamed bin/gamed --stages '1s:0-1000, 4s:1000' --fault '2s:kill n2' --max-p99 1s --max-errors 0.1% $(LOAD_FLAGS)
	$(LOAD) chat --gamed bin/gamed --stages 4s:200 --max-p99 250ms --max-errors 0.1% $(LOAD_FLAGS)
	$(LOAD) connect-storm --gamed bin/gamed --players 1000 --stages 2s:500 --max-p99 500ms --max-errors 0.1% $(LOAD_FLAGS)

sim-large: ## 100 simulated nodes form, lose a link and a node, and heal; checks their idle CPU time
	go test -count=1 -timeout 30m -run SimLarge ./internal/cluster -sim.nodes 100 -sim.all -v

# ALONE runs a command in a new network, where that is allowed. Otherwise Docker's firewall remembers each connection, and its table fills up.
ALONE = $(if $(shell unshare -rn ip link set lo up 2>/dev/null && echo works),unshare -rn sh -c 'ip link set lo up && exec "$$@"' --)
big-show: bin/gamed-load ## 100,000 players in 8 branches on 8 nodes with data directories, one killed during a question; writes bin/big-show.html; needs two idle cores
	rm -rf bin/big-show
	$(ALONE) $(LOAD) show --gamed bin/gamed --players 100000 --branches 8 --nodes 8 --node-arg=--heartbeat=60s --node-arg='--data-dir=bin/big-show/{node}' \
		--questions 2 --seconds 20 --pause 5 --fault '7s:kill n2' --max-errors 0% --html bin/big-show.html $(LOAD_FLAGS)
	rm -rf bin/big-show

.PHONY: big-takeover
big-takeover: ## 100,000 players in 8 branches: after a kill each room must answer within a second; needs more than two idle cores
	go test -count=1 -v ./test/show -run EveryRoom -show.big

sim-long: ## HOURS (24) of five nodes over a bad network in memory, with real memberlist; half an hour or more
	GAMED_SIM_HOURS=$(HOURS) go test -count=1 -timeout 0 -run Sim ./internal/cluster -v

lint: $(GOBIN)/golangci-lint ## gofmt, go vet, golangci-lint
	@test -z "$$(gofmt -l $$(git ls-files '*.go'))" || { gofmt -l $$(git ls-files '*.go'); echo 'lint: run make format'; exit 1; }
	go vet ./...
	$(GOBIN)/golangci-lint run

$(GOBIN)/golangci-lint:
	go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT)

.PHONY: govulncheck
govulncheck: ## known vulnerabilities in the libraries that gamed calls; needs the database at vuln.go.dev, or VULNDB
	bash .ci/govulncheck

fuzz: ## every fuzz target, FUZZTIME inputs (2000x), or guided by coverage for so long (10m)
	bash .ci/fuzz $(FUZZTIME)

mutations: ## N (ten million) spoiled player frames through whole connections; some 15 s of CPU for each ten million
	go test -count=1 -timeout 0 -run TestMutations -v ./internal/listener -mutations $(N) -mutations.seed $(SEED)

bench: build ## a show, a deposit and messages next to C, Redis, PostgreSQL and Erlang, into docs/PERFORMANCE.md and DISPATCH.md: 8 minutes, or 25 with FULL=1; needs gcc and Python 3
	$(MAKE) -s -C loadtest/bench
	$(BUILD) -o bin/faulty ./loadtest/bench/faulty
	loadtest/bench/performance.py --gamed bin/gamed --faulty bin/faulty --docs docs $(if $(FULL),--full)

bench-check: build ## the counts of a show, and RUNS (3) duels of each kind with C; fails when a limit is missed; 12 minutes, or 4 with RUNS=0
	$(MAKE) -s -C loadtest/bench
	go test -count=1 -v ./internal/player -run CostsLittle -player.all
	loadtest/bench/performance.py --gamed bin/gamed --check $(RUNS)

.PHONY: pgo
pgo: build ## records the profile with which build optimizes; half a minute on an idle machine
	$(MAKE) -s -C loadtest/bench
	loadtest/bench/pgo.py --gamed bin/gamed --out loadtest/bench/cpu.pgo

.PHONY: memory-test
memory-test: ## the memory that one client can occupy through the games in ten minutes of fake time
	go test -count=1 -v -run LittleMemory ./game/gametest -abuse 10m

microbench: ## the Go benchmarks; BENCH=regexp picks some
	go test -run '^$$' -bench '$(BENCH)' -benchmem $(PACKAGES)

image: build ## the container image, from the binary built here
	install -d bin/image && install -d -m 1777 bin/image/data && cp bin/gamed bin/image/
	docker build --quiet --target host --tag $(IMAGE) .

compose-test: ## a cluster in containers, tested; fails without Docker
	GAMED_REQUIRE_DOCKER=1 go test -count=1 -v ./deploy

kubernetes-test: build ## the manifests, decoded strictly and tried with this binary; a module of its own
	cd deploy/kubernetes && GAMED=$(CURDIR)/bin/gamed go test -count=1 ./...

alerts: ## short drills in containers of their own, with their alerts in a real Prometheus; needs Docker and root; a minute and a half
	GAMED_REQUIRE_DOCKER=1 go test -count=1 -v ./deploy -run Drills -drills

drills: build ## a crash, a silent machine, a split, a drain, an upgrade of the cluster of `make up`, under load; five minutes
	deploy/drills/drill.sh all

secrets: build ## keys and certificates for SECURE=1 in deploy/secrets; existing files are kept
	sh deploy/secrets.sh $(GAMED_SECRETS)

up: image $(if $(SECURE),secrets) ## three nodes in containers; players on 127.0.0.1:7301..7303, consoles on 7401..7403; SECURE=1: all security on
	@if [ "$$($(COMPOSE) ps --services --filter status=running | grep -c ^gamed-)" = 3 ]; then $(MAKE) -o image upgrade; else $(COMPOSE) up --detach; fi

upgrade: image ## replace these nodes one after the other, with the present binary and settings; players stay
	$(if $(SECURE),COMPOSE_FILE=docker-compose.secure.yml GAMED_ADMIN_TOKEN_FILE=$(or $(GAMED_SECRETS),secrets)/viewer.token) deploy/upgrade.sh

down: ## stop and remove them; their state stays in volumes (docker-compose -f deploy/docker-compose.yml down --volumes removes it)
	$(COMPOSE) --profile more --profile metrics down --timeout 70

check: build lint test race sim ## what a change must pass before it is sent

format: ## gofmt and go generate
	gofmt -w $$(git ls-files '*.go')
	go generate ./...

clean: ## remove what was built
	rm -rf bin dist
