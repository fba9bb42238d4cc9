# Everything a contributor runs. "make" alone or "make help" lists the targets.

GO       ?= go
PKG      ?= ./...
FUZZTIME ?= 5s
SYSTEMS  ?= linux darwin windows
# Where mqbench and the linters are built.
BIN      := $(CURDIR)/bin

# Modules of their own, which keep their dependencies out of the SDK's go.mod.
NESTED := bench $(patsubst %/go.mod,%,$(wildcard contrib/*/go.mod)) examples/jobs examples/shop internal/test/chaos internal/test/sqlmqtest internal/console/browser interop/goclient interop/switching
# The integrations.
CONTRIB ?= $(patsubst %/go.mod,%,$(wildcard contrib/*/go.mod))

.DEFAULT_GOAL := help

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo
	@echo "Variables: PKG=$(PKG) COUNT=$(COUNT) FUZZTIME=$(FUZZTIME) SEED=$(SEED) SEEDS=$(SEEDS) SCRIPTS=$(SCRIPTS) ROUNDS=$(ROUNDS) RUNS=$(RUNS) BENCH=$(BENCH) BENCHFLAGS=$(BENCHFLAGS) INTEROP_VERSIONS=$(INTEROP_VERSIONS)"

##@ All checks

.PHONY: ci
ci: ## the checks for every change; needs Java 25 and Maven 3.10, and promtool and the databases or root on Debian; at most 25 minutes
	bash .ci/run

.PHONY: full
full: ## the checks for a release, with a new seed; resumes on the same tree; needs the languages of "make interop", root on Debian, and GoReleaser or micromamba
	bash .ci/run full

##@ Build and static checks

# Code for other systems is only checked, so it need not be optimized.
UNOPTIMIZED := -gcflags='all=-N -l -dwarf=false'

.PHONY: build
build: ## compile everything, also for a 32-bit machine
	$(GO) build ./...
	GOOS=linux GOARCH=386 $(GO) build $(UNOPTIMIZED) ./...

.PHONY: modules
modules: ## verify the dependencies of the nested modules, and build them
	@for m in $(NESTED); do echo "$$m"; $(GO) -C $$m mod verify >/dev/null && $(GO) -C $$m build -o /dev/null ./... || exit 1; done

.PHONY: fmt
fmt: ## check that every file is formatted; "gofmt -w ." repairs
	@out=$$(gofmt -l .); if [ -n "$$out" ]; then echo "not formatted:"; echo "$$out"; exit 1; fi

.PHONY: vet
vet: ## go vet for Linux, macOS and Windows, and for the nested modules
	@for os in $(SYSTEMS); do echo "GOOS=$$os $(GO) vet"; \
		if [ $$os = "$$($(GO) env GOHOSTOS)" ]; then set --; else set -- $(UNOPTIMIZED); fi; \
		GOOS=$$os $(GO) vet "$$@" -tags interop,slow ./... || exit 1; done
	@for m in $(NESTED); do echo "$$m"; $(GO) -C $$m vet ./... || exit 1; done

.PHONY: lint
lint: $(BIN)/staticcheck $(BIN)/revive ## staticcheck, and revive for comments on everything exported
	$(BIN)/staticcheck -tags interop,slow ./...
	$(BIN)/revive -config revive.toml -formatter friendly ./...
	@for m in $(NESTED); do echo "$$m"; (cd $$m && $(BIN)/staticcheck ./... && $(BIN)/revive -config $(CURDIR)/revive.toml -formatter friendly ./...) || exit 1; done

TOOLS := $(addprefix $(BIN)/,staticcheck revive mockgen apidiff)
$(TOOLS) &: tools/go.mod tools/go.sum
	cd tools && $(GO) build -o $(BIN)/ tool
	@touch $(TOOLS)

.PHONY: vuln
vuln: ## govulncheck for the SDK, the programs and contrib; needs vuln.go.dev
	GOBIN=$(BIN) $(GO) install golang.org/x/vuln/cmd/govulncheck@v1.10.0
	@for m in . $(CONTRIB); do echo "$$m"; $(BIN)/govulncheck -C $$m ./... || exit 1; done

.PHONY: compat
compat: $(BIN)/apidiff ## fail if a Go name in the manual of the last release is broken without a step in the changelog; needs the history
	GO=$(GO) BIN=$(BIN) .ci/compat

.PHONY: generate
generate: $(BIN)/mockgen ## write the mocks of package producer and internal/grpc/pb anew; needs protoc
	$(BIN)/mockgen -destination producer/mock_credentials_test.go -package producer_test -write_package_comment=false github.com/gorocketmq/rocketmq CredentialsProvider
	$(BIN)/mockgen -destination producer/mock_selector_test.go -package producer_test -write_package_comment=false github.com/gorocketmq/rocketmq/selector QueueSelector
	$(GO) build -o $(BIN)/ google.golang.org/protobuf/cmd/protoc-gen-go
	protoc --plugin=$(BIN)/protoc-gen-go --go_out=. --go_opt=paths=source_relative internal/grpc/pb/messaging.proto

##@ Tests

.PHONY: test
test: ## run the tests of PKG
	$(GO) test $(PKG)

.PHONY: slow
slow: ## run the tests that "go test ./..." leaves out because they are slow or need the network
	GO=$(GO) .ci/slow -count=1

.PHONY: race
race: ## run the tests of PKG, slow ones too, under the race detector, in random order, uncached
	$(GO) test -race -tags slow -count=1 -shuffle=on -timeout 2h $(PKG)

# The packages of this module that applications link, and the test of their blocking calls.
SDK = $$($(GO) list -deps -f '{{if and .Module .Module.Main}}{{.ImportPath}}{{end}}' . ./admin ./consumer ./consumer/servicehttp ./event ./grpcmq ./producer ./rebalance ./selector ./sqlmq ./topology ./txn) ./internal/test/blocking

.PHONY: race-sdk
race-sdk: ## like race, but only for the SDK, and without the slow tests
	$(GO) test -race -count=1 -shuffle=on -p 3 -timeout 30m $(SDK)

# The packages of the servers and programs. race-promises stands for package interop.
SERVERS = $$($(GO) list ./... | grep -vxF "$$(printf '%s\n' $(SDK))" | grep -vE '/(docs|interop|internal/test/(archtest|blocking))$$')

.PHONY: race-servers
race-servers: ## like race-sdk, for all other packages
	$(GO) test -race -count=1 -shuffle=on -p 3 $(SERVERS)

.PHONY: race-promises
race-promises: ## a sample of the promises under the race detector, in virtual time
	$(GO) test -race -count=1 -timeout 2h -run 'TestPromises$$' ./interop

CHROMIUM ?= chromium
.PHONY: sql
sql: ## test sqlmq on SQLite, and on PostgreSQL and MariaDB if Debian's postgresql, pgbouncer and mariadb-server are installed
	$(GO) -C internal/test/sqlmqtest test -timeout 30m ./...

.PHONY: contrib
contrib: ## test the modules CONTRIB (default: all)
	@status=0; for m in $(CONTRIB); do $(GO) -C $$m test ./... || status=1; done; exit $$status

# Makes two targets at a time, since each spends much of its time linking or waiting.
CONCURRENTLY = --jobs=2 --keep-going --output-sync=target --no-print-directory

.PHONY: nested $(NESTED:%=nested/%)
nested: ## test the nested modules that "make sql" does not; the integrations under the race detector
	@$(MAKE) $(CONCURRENTLY) $(NESTED:%=nested/%)

$(NESTED:%=nested/%): nested/%:
	@echo $*
	@cd $* && case $* in \
		contrib/*|examples/jobs) $(GO) test -race ./...;; \
		internal/test/sqlmqtest) ;; \
		*) $(GO) test ./...;; \
	esac

.PHONY: browser
browser: ## test the web console and the guide to lite topics in CHROMIUM; saves screenshots if SHOTS names a directory
	$(GO) test -tags slow -count=1 ./examples/streams -run TestBrowser -chromium "$(CHROMIUM)"
	$(GO) -C internal/console/browser test -chromium "$(CHROMIUM)" -shots "$(abspath $(SHOTS))"

.PHONY: platforms
platforms: ## run hello and the quick tests of the SDK for 386, and hello for arm64; needs Linux on amd64 and qemu-user
	GOARCH=386 $(GO) run ./examples/hello
	GOARCH=386 $(GO) test -count=1 $(SDK)
	GOARCH=arm64 $(GO) run -exec qemu-aarch64 ./examples/hello

EXAMPLES := $(filter-out examples/internal,$(patsubst %/.,%,$(wildcard examples/*/.)))

.PHONY: examples $(EXAMPLES:%=run/%)
examples: ## run every example to its end
	@$(MAKE) $(CONCURRENTLY) $(EXAMPLES:%=run/%)

$(EXAMPLES:%=run/%): run/%:
	@echo "$(GO) -C $* run ."
	@$(GO) -C $* run .

.PHONY: readme
readme: ## run the commands of README.md, each block in a new shell
	.ci/commands

##@ Tests against Apache RocketMQ

# Without INTEROPFLAGS=-all, interop, promises and deployments check a sample, which TEST_SEED in the environment chooses.
INTEROP = $(GO) test -tags interop -count=1 -timeout 4h -v ./interop

.PHONY: interop
interop: ## against Apache's clients, tools and servers, each test at one of 5.5.0, 5.3.3 and 4.9.7; needs Java 25, Maven 3.10, Python 3.15, Node.js 26 and Rust 1.100
	$(INTEROP) -run "^($$(grep -l '^//go:build interop' interop/*_test.go | xargs sed -n 's/^func \(Test[A-Za-z0-9]*\)(t .*/\1/p' | paste -s -d '|' -))$$" \
		-skip '^Test(Deployments|Releases)$$' $(INTEROPFLAGS)

.PHONY: promises
promises: ## check a sample of the promises at Apache 5.5.0 with its proxy and at 4.9.7; needs a JDK and Maven
	$(INTEROP) -run TestDeployments -paths 2 $(INTEROPFLAGS)

.PHONY: deployments
deployments: ## check docs/reference/DEPLOYMENTS.md and a sample of the promises at each deployment, or at SITE; needs a JDK and Maven
	$(INTEROP) -run 'TestDeployments/$(SITE)' -sites $(INTEROPFLAGS)

.PHONY: releases
releases: ## run the scenarios at other releases of Apache, or at RELEASES, such as 4.9.4,5.1.3; needs a JDK and Maven
	$(INTEROP) -run TestReleases $(if $(RELEASES),-releases $(RELEASES)) $(INTEROPFLAGS)

##@ Search for rare failures

COUNT ?= 10
.PHONY: jitter
jitter: ## find flaky tests: run those of PKG COUNT times, with threads that stall at random
	GO=$(GO) .ci/jitter -tags slow -count=$(COUNT) -shuffle=on -timeout 0 $(PKG)

# The first seed of the random tests. By default it is a new one.
SEED ?= $(shell date +%s)

SEEDS ?= 1000
.PHONY: crash
crash: ## faults, power loss and lost masters (SEEDS seeds each, from SEED), and kill -9 of rmqbroker 20 times, alone and with a slave; checks itself meanwhile
	@mkdir -p $(BIN)
	TEST_SEED=$(SEED) CRASH_SEEDS=$(SEEDS) $(GO) test -count=1 -tags invariants,slow -timeout 60m -v \
		-run 'TestPowerLoss|TestSimulation|TestPairLosesPower|TestFaultAtEveryOperation|TestMetamorphic|TestRecovery|TestMastersAreLost|TestKillUnderLoad|TestKillMaster|AfterZerosInProperties' \
		./internal/broker/store ./internal/broker/elect ./testbroker ./cmd/rmqbroker > $(BIN)/crash.log || { grep -v '=== \|^ *--- PASS' $(BIN)/crash.log; exit 1; }
	@grep -v '=== \|^ *--- PASS: .*/.*/\|/seed=' $(BIN)/crash.log

ROUNDS ?= 200
REPEAT ?= 1
.PHONY: chaos
chaos: ## elected groups under load and faults, judged by a checker: ROUNDS rounds from SEED, each REPEAT times
	TEST_SEED=$(SEED) $(GO) -C internal/test/chaos test -tags invariants -timeout 0 -run TestChaos -rounds $(ROUNDS) -repeat $(REPEAT)

SCRIPTS ?= 500
.PHONY: model
model: ## SCRIPTS random scripts from SEED that mix all ways to send and kinds of consumer with faults, judged by a ledger; each REPEAT times
	TEST_SEED=$(SEED) $(GO) test -tags invariants,slow -count=$(REPEAT) -timeout 0 -run TestModel ./interop -scripts $(SCRIPTS)

ORDERS ?= 20000
TIMERS ?= 100000
KILLS  ?= 5
TIMER_RELEASES ?= 4.5.2,4.9.7,5.3.3
.PHONY: sql-kill
sql-kill: ## ORDERS orders and TIMERS timers on each database at rmqbroker and at APACHE, with kill -9 of each kind of process KILLS times (SEED); timers at Apache's TIMER_RELEASES; needs Linux, a JDK and Maven
	TEST_SEED=$(SEED) REQUIRE_DATABASES=1 $(GO) -C internal/test/sqlmqtest test -v -timeout 0 -run 'TestKill|TestTimersAtApache|TestSafeOrderAtApache' \
		-orders $(ORDERS) -timers $(TIMERS) -kills $(KILLS) -apache "$(APACHE)" -releases "$(TIMER_RELEASES)"

.PHONY: fuzz
fuzz: ## run each FuzzXxx for FUZZTIME, or only FUZZERS of them
	@GO=$(GO) FUZZTIME=$(FUZZTIME) FUZZERS=$(FUZZERS) .ci/fuzz

##@ Benchmarks

BENCH ?= .
.PHONY: bench
bench: ## the benchmarks beside the code, with allocations
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem $(PKG)

# Linking the tests of all other packages would take longer than the benchmarks.
WITH_ALLOCATIONS = $$(for d in $$($(GO) list -f '{{.Dir}}' $(PKG)); do grep -qs '^func Benchmark.*Allocations(' $$d/*_test.go && echo $$d; done)

.PHONY: allocations
allocations: ## the benchmarks of PKG that limit the allocations of a whole pipeline
	$(GO) test -run '^$$' -bench 'Allocations$$' -benchtime 1x $(WITH_ALLOCATIONS)

.PHONY: mqbench
mqbench:
	$(GO) build -o $(BIN)/rmqbroker ./cmd/rmqbroker
	cd bench && $(GO) build -o $(BIN)/mqbench .

MQBENCH = $(BIN)/mqbench -rmqbroker $(BIN)/rmqbroker -interop "$(CURDIR)/interop"
# Saves a result for bench-docs, and what it was measured with.
SAVED = -results bench/results -command "make $@$(if $(BENCHFLAGS), BENCHFLAGS='$(BENCHFLAGS)')" \
	-commit "$$(git rev-parse --short HEAD)$$(git diff --quiet HEAD -- '*.go' || echo ' with changes')"

.PHONY: bench-peer
bench-peer: mqbench ## ours and the official Go client in turns, on a null broker and on rmqbroker; about 8 minutes (BENCHFLAGS)
	$(MQBENCH) $(SAVED) -window 750ms -warmmem 768 $(BENCHFLAGS)

APACHE ?= 5.3.3
.PHONY: bench-java
bench-java: mqbench ## rmqbroker and Apache's broker in turns under our client; needs a JDK and Maven; about 7 minutes (BENCHFLAGS, APACHE)
	$(MQBENCH) $(SAVED) -apache "$(APACHE)" -javawarm 45s $(BENCHFLAGS)

.PHONY: bench-network
bench-network: mqbench ## our client, the official Go client and Java's at Apache's broker, 2 and 20 ms away, and at its proxy; needs Linux, a JDK, Maven and 25 GB of disk; about 23 minutes, 6 with BENCHFLAGS='-only proxy', or 5 with '-only breadth' (APACHE)
	$(MQBENCH) $(SAVED) -network -apache "$(APACHE)" -javawarm 60s -warmup 500ms -preload 400000 -warmmem 512 $(BENCHFLAGS)

.PHONY: bench-events
bench-events: ## deployments, pauses, a crash and a restart with our client, the official Go client and Java's; needs a JDK and Maven; about 20 minutes (BENCHFLAGS, APACHE)
	$(GO) -C bench build -o $(BIN)/events ./events
	@$(call save,events$(if $(BENCHFLAGS)$(filter-out 5.3.3,$(APACHE)),.partial).txt,(cd bench && $(BIN)/events -apache "$(APACHE)" $(BENCHFLAGS)))

.PHONY: bench-tenants
bench-tenants: ## waits behind slow keys, with and without PerKey and Overflow, and with the official Go client; needs a JDK and Maven; about 6 minutes (BENCHFLAGS)
	$(GO) -C bench build -o $(BIN)/tenants ./tenants
	@$(call save,tenants$(if $(BENCHFLAGS),.partial).txt,$(BIN)/tenants $(BENCHFLAGS))

.PHONY: bench-lite
bench-lite: mqbench ## our consumer of lite topics and Java's at Apache 5.5.0, and ours with up to 10,000 names; needs Linux, a JDK and Maven; about 7 minutes (BENCHFLAGS)
	$(MQBENCH) $(SAVED) -lite -javawarm 180s -window 3s -warmup 1s -preload 10000 $(BENCHFLAGS)

CLIENTGO := github.com/apache/rocketmq-client-go/v2
SWITCH   := $(BIN)/switch
.PHONY: bench-switch
bench-switch: mqbench ## one program with release 2.1.2 of the official Go client and with contrib/clientgo, at Apache's broker; needs Linux, a JDK and Maven; about 3 minutes (BENCHFLAGS, APACHE)
	@mkdir -p $(SWITCH) && cp bench/go.mod $(SWITCH)/ && cat bench/go.sum interop/goclient/release.sum > $(SWITCH)/go.sum
	$(GO) mod edit -require $(CLIENTGO)@v2.1.2 $(SWITCH)/go.mod
	$(GO) -C bench build -mod=mod -modfile $(SWITCH)/go.mod -o $(SWITCH)/official .
	$(GO) mod edit -replace $(CLIENTGO)=../contrib/clientgo $(SWITCH)/go.mod
	$(GO) -C bench build -mod=mod -modfile $(SWITCH)/go.mod -o $(SWITCH)/ours .
	$(MQBENCH) $(SAVED) -switch $(SWITCH) -apache "$(APACHE)" -javawarm 60s -warmup 500ms -preload 400000 -warmmem 512 $(BENCHFLAGS)

.PHONY: bench-nats
bench-nats: mqbench ## our client and broker and those of NATS JetStream in turns; about 2 minutes (BENCHFLAGS)
	$(MQBENCH) $(SAVED) -nats -window 2s -warmup 500ms -warmmem 1536 $(BENCHFLAGS)

.PHONY: bench-docs
bench-docs: ## write the tables and charts of docs/reference/PERFORMANCE.md from the saved results
	$(GO) -C bench run . docs results ../docs

##@ Other measurements

# Runs a measurement, and keeps its output in bench/results.
save = echo "make $@, on $$(date -u +%F) at commit $$(git rev-parse --short HEAD), with $$(getconf _NPROCESSORS_ONLN) cores of$$(sed -n '/^model name/{s/.*://p;q}' /proc/cpuinfo)" > bench/results/$(1); \
	$(2) >> bench/results/$(1); status=$$?; cat bench/results/$(1); exit $$status

RUNS ?= 100
.PHONY: failover-times
failover-times: ## time from kill -9, SIGSTOP and handover of a leader to the next acknowledged send, RUNS times each; needs idle Linux
	@$(call save,failover.txt,$(GO) -C internal/test/chaos test -timeout 0 -run TestFailoverTimes -runs $(RUNS))

.PHONY: bench-sql
bench-sql: ## inbox, relay, latency and timers of sqlmq on PostgreSQL, also with a million rows; needs an idle machine; about 15 minutes
	@$(call save,sql.txt,REQUIRE_DATABASES=1 $(GO) -C internal/test/sqlmqtest test -timeout 0 -run TestSpeed -rounds 5)

.PHONY: hostile
hostile: ## latency of a client and memory of rmqbroker under attacks (ATTACK=name or all); needs idle Linux and ulimit -n 20000; 2 minutes
	$(GO) -C internal/test/hostile test -run 'TestAttacks/$(ATTACK)' -attacks

.PHONY: cli-times
cli-times: ## how long the commands of rmq take, the start of rmq dev, and the first gRPC message; needs an idle machine
	$(GO) build -o $(BIN)/rmq ./cmd/rmq
	$(GO) build -o $(BIN)/rmqbroker ./cmd/rmqbroker
	$(GO) -C cmd/rmq test -run TestTimes -rmq $(BIN)/rmq -rmqbroker $(BIN)/rmqbroker

.PHONY: doctor-times
doctor-times: ## how long rmq doctor takes with 1,000 groups; needs an idle machine
	$(GO) build -o $(BIN)/rmq ./cmd/rmq
	$(GO) -C cmd/rmq test -run TestDoctorTimes -rmq $(BIN)/rmq

MESSAGES ?= 1000000
SIZE     ?= 256
.PHONY: export-times
export-times: ## time and memory of rmq topic export and import for MESSAGES of SIZE bytes, against the SDK; needs idle Linux and 2 GB of disk
	$(GO) build -o $(BIN)/rmq ./cmd/rmq
	$(GO) -C cmd/rmq test -run TestTransferTimes -rmq $(BIN)/rmq -messages $(MESSAGES) -size $(SIZE)

.PHONY: console-times
console-times: ## response times of the web console with 10,000 topics and 1,000 groups; needs an idle machine
	$(GO) -C internal/console test -run TestTimes -times

##@ Release

.PHONY: rehearse
rehearse: ## release HEAD as TAG (default: v1.0.0-rc.1) in a temporary clone, and install it as a user; DIST=dist-local is quicker; needs GoReleaser or micromamba
	GO=$(GO) DIST=$(DIST) tools/rehearse $(TAG)

# What the programs in archives and images print as their version.
VERSION    ?= $(shell git describe --tags --match 'v[0-9]*' --always --dirty 2>/dev/null || echo devel)
GO_LDFLAGS  = -s -w -X github.com/gorocketmq/rocketmq/cmd/internal/shared.release=$(VERSION)

DOCKER ?= docker
IMAGE  ?= rmqbroker
.PHONY: image
image: ## build the container image IMAGE with DOCKER (or podman, buildah)
	@rm -rf $(BIN)/image && mkdir -p $(BIN)/image/data
	GO=$(GO) tools/licenses $(BIN)/image/licenses ./cmd/rmqbroker
	@cp LICENSE $(BIN)/image/licenses/
	CGO_ENABLED=0 GOOS=linux $(GO) build -ldflags '$(GO_LDFLAGS)' -o $(BIN)/image/rmqbroker ./cmd/rmqbroker
	@chmod 755 $(BIN)/image/rmqbroker
	BUILDAH_FORMAT=docker $(DOCKER) build -f Dockerfile -t $(IMAGE) $(BIN)/image

GORELEASER ?= goreleaser
# Reads the configuration from standard input.
ARCHIVE = VERSION='$(VERSION)' LDFLAGS='$(GO_LDFLAGS)' $(GORELEASER) release --snapshot --clean --config -

.PHONY: dist
dist: dist-files ## build the archives of rmq and rmqbroker for six platforms into dist/; needs GoReleaser
	$(ARCHIVE) < .goreleaser.yaml

# Without -trimpath, Go reuses the packages that other targets have compiled.
.PHONY: dist-local
dist-local: dist-files ## like dist, but quickly and only for this machine
	sed -e "s/targets: .*/targets: [$$($(GO) env GOOS)_$$($(GO) env GOARCH)]/" -e '/-trimpath/d' .goreleaser.yaml | $(ARCHIVE)

.PHONY: dist-test
dist-test: ## check the archives in dist/, and send a message with the programs for this machine
	$(GO) -C internal/test/release test -run TestArchives -dist $(CURDIR)/dist -version '$(VERSION)'

.PHONY: dist-files
dist-files:
	@command -v $(firstword $(GORELEASER)) >/dev/null || { echo "GoReleaser 2.11 or later is missing; see RELEASING.md" >&2; exit 1; }
	@rm -rf bin/dist && mkdir -p bin/dist/completions
	GO=$(GO) tools/licenses bin/dist/licenses ./cmd/rmq ./cmd/rmqbroker
	$(GO) build -o $(BIN)/rmq ./cmd/rmq
	$(BIN)/rmq completion bash > bin/dist/completions/rmq.bash
	$(BIN)/rmq completion zsh > bin/dist/completions/_rmq
	$(BIN)/rmq completion fish > bin/dist/completions/rmq.fish

.PHONY: contrib-pin
contrib-pin: ## make the modules CONTRIB (default: all) require the SDK at REV (default: HEAD), a commit or tag that will stay on main
	GO=$(GO) tools/pin $(or $(REV),HEAD) $(CONTRIB)

.PHONY: contrib-tag
contrib-tag: ## tag the integrations for the release TAG, once their pins are committed; pushes nothing
	tools/pin -tag $(TAG)
