# Every target that needs PostgreSQL, PostGIS or a C compiler depends on setup. `make help` lists the targets.

LINT := bin/tools/golangci-lint
PROMTOOL := bin/tools/promtool bin/tools/prometheus
PAGE := internal/operate/console/page

# The linter caches findings by content, with absolute paths. A cache that checkouts share applies the nolint
# comments of another checkout, or none if that one is gone.
export GOLANGCI_LINT_CACHE := $(CURDIR)/bin/tools/lint-cache

.DEFAULT_GOAL := help
.PHONY: mutants long soak releases test-long-race test-long-sim test-long-slow test-long-quick test-long-faults faults-each faults-commands retention-today
.PHONY: help setup demo examples build page release programs test test-all test-long test-nocgo test-chart test-compose test-console screenshots test-gis test-release test-upgrade test-versions verify-large incidents recoveries retention routine faults chaos lint vulnerabilities fmt cover fuzz bench bench-durable bench-cluster bench-cost bench-spill bench-growth bench-tables bench-stages bench-subjects bench-recover bench-deliver clean

help: ## show this list
	@awk 'BEGIN { FS = ":.*## " } /^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## install PostgreSQL, PostGIS, PgBouncer and a C compiler if they are missing (Debian, Ubuntu)
	@scripts/setup.sh

demo: ## watch events go from a throwaway PostgreSQL to JetStream; the console needs Node.js (DURATION=20s RATE=50 SOURCE=poll)
	@scripts/setup.sh demo
	@if command -v node >/dev/null && command -v npm >/dev/null; then $(MAKE) --no-print-directory page; fi
	go build -o bin/tidegate ./cmd/tidegate
	bin/tidegate demo $(if $(DURATION),--duration $(DURATION)) $(if $(RATE),--rate $(RATE)) $(if $(SOURCE),--source $(SOURCE))

EXAMPLES := ./examples ./test/recipes

examples: programs $(PROMTOOL) ## run the examples and the recipes, in Go, TypeScript and Python (FLAGS=-short)
	@scripts/setup.sh examples
	$(GOTEST) $(FLAGS) $(EXAMPLES)

build: page ## build bin/tidegate, with the page of its console
	go build -o bin/tidegate ./cmd/tidegate

# `go build ./cmd/tidegate` needs no Node.js. It includes the page if it is there.
page: $(PAGE)/dist/index.html ## build the page of the console (installs Node.js if it is missing)

$(PAGE)/dist/index.html: $(PAGE)/node_modules/.package-lock.json $(shell find $(PAGE) \( -name node_modules -o -name dist \) -prune -o -type f -print)
	cd $(PAGE) && node build.mjs

$(PAGE)/node_modules/.package-lock.json: $(PAGE)/package-lock.json
	@scripts/setup.sh page
	cd $(PAGE) && npm ci --no-audit --no-fund

release: page ## build archives, packages, an image, the chart and an SBOM into dist/ (Debian, Ubuntu)
	@scripts/setup.sh release
	scripts/release.sh

# Fewer garbage collections save the compiler a fifth of its time.
programs test test-all test-nocgo test-chart test-console test-upgrade examples: export GOGC := 400

# Tests are never taken from Go's cache, which sees neither the servers nor their versions. Several packages run at once, and tests
# of each. `make lint` vets.
GOTEST = TMPDIR=$$(scripts/tmpdir.sh) TEST_PROGRAMS=$(CURDIR)/bin/test bin/test/gotest $(FORM) -count=1 -vet=off -p 4 -parallel 3 -timeout 15m
# Packages without tests are not compiled.
PACKAGES = $(filter-out $(EXAMPLES),$(patsubst $(shell go list -m)%,.%,$(shell go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...)))
# `make test` leaves these packages to `make test-all`: most of their tests start a whole bridge or a cluster of their own, or check the
# repository and its tools. They start in this order. The longest come first, so that none runs alone at the end.
SLOW := \
	./internal/bridge/poller \
	./internal/bridge/relay \
	./test/acceptance \
	./cmd/tidegate \
	./internal/operate/doctor \
	./test/owner \
	./test/deliver \
	./test/consumers \
	./test/unattended \
	./test/faults \
	./test/incidents \
	./test/repair \
	./test/recoveries \
	./test/retention \
	./test/outboxes \
	./test/transcripts \
	./test/maps \
	./test/names \
	./test/upgrade \
	./internal/bridge/wal/parker \
	./internal/operate/accept \
	./internal/bridge/unsent \
	./internal/bridge/selfcheck \
	./internal/operate/maintain \
	./internal/operate/console \
	./internal/bridge/wal/format1 \
	./internal/bridge/wal/drift \
	./internal/sandbox/demo \
	./internal/sandbox/pgcluster \
	./internal/arch \
	./test/chaos \
	./test/versions \
	./test/producers \
	./bench/drain \
	./internal/testkit/long \
	./internal/testkit \
	./internal/testkit/leastprivilege \
	./internal/testkit/state \
	./test/mutants \
	./migrations \
	./deploy
# The race detector watches the packages whose goroutines share memory.
CONCURRENT := \
	./bridge \
	./inbox \
	./slot \
	./publish \
	./internal/bridge/wal/sim \
	./internal/bridge/wal/pipeline \
	./internal/bridge/bucket \
	./internal/bridge/inflight \
	./internal/bridge/liveness \
	./internal/slotmonitor \
	./internal/geo/lookup \
	./internal/sandbox/reaper \
	./internal/process/health
# `make test-long` also watches these, which run a bridge or a publisher in their own process.
IN_PROCESS := ./publish/ordered ./internal/bridge/relay ./internal/bridge/wal/parker ./internal/operate/accept
# The table of planted bugs names the test that catches each, as package:test. `make test` also runs those that are in a slow package.
CATCHING = $(subst :, ,$(filter $(SLOW:=:%),$(sort $(shell sed -n 's|^= |./|p' test/mutants/testdata/*.txt))))
# `make test` also leaves these tests of CONCURRENT packages to `make test-all`. Each needs clusters or programs of its own.
COSTLY := \
	TestPrimaryAnswersWhatTheStandbyLacks \
	TestBatchIsRepeatedAfterAServerRestart \
	TestLookupWaitsUntilAStandbyIsPromoted \
	TestWaitForAStandbyIsGuessedWithoutPrivileges \
	TestEachHostIsAskedWithTheClientCertificate \
	TestConnectionsToDifferentServersAreRefused \
	TestWatchReportsEachShutdownOnce \
	TestTwoBridgesServeTwoDatabases \
	TestABridgeLeavesTheProcessAlone
any_of = "^($$(echo $(1) | tr ' ' '|'))$$"

test-all: FORM := -short
# Go caches no test program, and linking them is a quarter of the work. It does not link one again that is up to date in this folder.
# With -o, it would add debugging information, which slows each link.
test: FORM := -short -ldflags=-s -o bin/test/packages/

# Each package is in one group: race if it is CONCURRENT, slow if it is SLOW, and otherwise quick. EXCEPT names groups to leave out.
unless = $(if $(filter $(1),$(EXCEPT)),$(3),$(2))
QUICK = $(LONGEST) $(filter-out $(LONGEST) $(SLOW) $(CONCURRENT),$(PACKAGES))
LONGEST := ./test/proof ./docs ./publish/ordered
PLAIN = $(strip $(call unless,slow,$(SLOW)) $(call unless,quick,$(QUICK)))

test: programs ## run the quick tests, which catch the bugs of make mutants (FLAGS='-run Name -v')
	@status=0; \
	$(call unless,slow,$(GOTEST) -p 1 -run $(call any_of,$(filter Test%,$(CATCHING))) $(FLAGS) $(sort $(filter ./%,$(CATCHING))),true) & slow=$$!; \
	$(GOTEST) -skip $(call any_of,$(COSTLY)) $(FLAGS) $(call unless,race,$(CONCURRENT)) $(QUICK) || status=1; \
	wait $$slow || status=1; \
	exit $$status

mutants: setup ## plant bugs in the code that decides about rows, and check that make test catches each (ONLY='maintain deletes')
	TMPDIR=$$(scripts/tmpdir.sh) go test -count=1 -vet=off -parallel 8 -timeout 60m -v -tags mutants $(if $(ONLY),-run '/$(ONLY)') $(FLAGS) ./test/mutants

# Each package runs once. Those with the race detector run beside the others, which mostly wait.
test-all: export TEST_TIMES := $(CURDIR)/bin/test/times.txt
test-all: programs $(PROMTOOL) ## run the tests of all packages, some with the race detector, and print the twenty slowest (EXCEPT='quick slow race')
	@rm -f $(TEST_TIMES)
	@status=0; \
	$(if $(PLAIN),$(GOTEST) $(FLAGS) $(PLAIN),true) & plain=$$!; \
	if $(call unless,race,true,false); then \
		$(GOTEST) -race -p 2 $(FLAGS) $(CONCURRENT) || status=1; \
		$(MAKE) --no-print-directory -o programs test-nocgo FORM=-short || status=1; \
		go -C test/goapi test -count=1 $(FLAGS) . || status=1; \
	fi; \
	wait $$plain || status=1; \
	echo 'The slowest tests:'; sort -rn $(TEST_TIMES) | sed 20q; \
	exit $$status

long: ## run every scenario once: the pieces of test/long.txt that have not passed for the present code (LIST=1 AGAIN=1 PIECES='chaos slow'); logs go to bin/long
soak: ## run the pieces of test/soak.txt, with more rounds and new seeds (LIST=1 PIECES=fuzz); logs go to bin/soak
long soak:
	@go build -o bin/test/ ./internal/testkit/long
	@exec bin/test/long $(if $(filter soak,$@),-soak -again) $(if $(LIST),-list) $(if $(AGAIN),-again) $(PIECES)

# With PART=2/3, this selects the second package of a list, the fifth, and so on.
part = $(shell printf '%s\n' $(1) | PART=$(PART) scripts/part.sh)
# A selected package runs whole, so it must not see PART.
LONG = PART= $(GOTEST) -timeout 45m
# These have targets of their own, which run more of them than `make test-long` does.
SUITES := ./test/faults ./test/chaos ./test/incidents ./test/recoveries ./test/retention ./test/upgrade
RACED = $(IN_PROCESS) $(CONCURRENT)

test-long: test-long-race test-long-sim test-long-slow test-long-quick test-long-faults ## run every test in its long form (HISTORIES=1000 SEED=1 for the simulation)

test-long-race: programs
	$(LONG) -race -skip RandomHistoriesKeepThePromise $(FLAGS) $(call part,$(RACED))

test-long-sim: programs
	$(GOTEST) -timeout 45m -run RandomHistoriesKeepThePromise $(FLAGS) ./internal/bridge/wal/sim -histories $(or $(HISTORIES),1000) -seed $(or $(SEED),1)

test-long-slow: programs $(PROMTOOL)
	$(LONG) $(FLAGS) $(call part,$(filter-out $(RACED) $(SUITES),$(SLOW)))

test-long-quick: programs
	$(LONG) $(FLAGS) $(call part,$(filter-out $(RACED) $(SUITES),$(QUICK)))

test-long-faults: programs
	@scripts/setup.sh patroni
	$(LONG) $(FLAGS) $(call part,$(SUITES))

# Without these, each package's tests would link their own.
programs: setup
	go build -ldflags=-s -o bin/test/ ./cmd/tidegate ./internal/testkit/natsd ./internal/testkit/gotest

test-nocgo: programs ## build the program without cgo, and test it from end to end, and the package bridge in another module
	CGO_ENABLED=0 go build -ldflags=-s -o bin/nocgo/ ./cmd/tidegate
	ln -sf ../test/natsd bin/nocgo/
	$(subst =$(CURDIR)/bin/test,=$(CURDIR)/bin/nocgo,$(GOTEST)) -run TestRowsArriveOnceFromEndToEnd ./test/acceptance
	$(subst =$(CURDIR)/bin/test,=$(CURDIR)/bin/nocgo,$(GOTEST)) -tags nocgo $(FLAGS) ./test/nocgo

test-chart: ## render the Helm chart, and validate the result as strictly as Kubernetes does
	go -C test/chart test -count=1 -vet=off $(FLAGS) .

test-compose: ## start docker-compose.yml from nothing, after down and with a standby, and verify its events (needs Docker)
	scripts/test-compose.sh

test-console: page programs ## test the console in Chromium (FLAGS=-short SOAK=1h RATE=50 SCREENSHOTS=folder)
	@scripts/setup.sh console
	TMPDIR=$$(scripts/tmpdir.sh) TEST_PROGRAMS=$(CURDIR)/bin/test go -C test/console test -count=1 -vet=off -timeout 3h $(FLAGS) .

screenshots: build ## retake the pictures of the console in docs/images, from a running demo
	@scripts/setup.sh console
	MANUAL_IMAGES=$(CURDIR)/docs/images go -C test/console test -count=1 -run TestPicturesOfTheManual $(FLAGS) .

test-gis: ## load, append to and overwrite published layers with ogr2ogr
	@scripts/setup.sh gis
	go test -count=1 -vet=off -timeout 15m -tags gis $(FLAGS) ./test/gis

test-release: setup ## install, upgrade and remove the Debian package of dist/ on this machine (as root)
	go test -count=1 -timeout 10m -v -tags release -run TestPackage $(FLAGS) ./deploy

# The released commits, oldest first. The first has no inbox, and so no consumer.
RELEASES := 1e0e163 dedcfe5 8e3129e8 70b98081 2b9f8d18 5b5eae35 0c85c664 9bf97ec7
releases_from = $(wordlist $(1),$(words $(RELEASES)),$(RELEASES))
RELEASED := $(RELEASES:%=bin/released/%/tidegate) $(patsubst %,bin/released/%/consumer,$(call releases_from,2)) bin/released/9bf97ec7/http
LAST_RELEASE := $(lastword $(RELEASES))
# ONLY chooses a release since dedcfe5. TESTS are then those that have a subtest for it, and need no other release.
ONLY_RELEASE = $(patsubst last,$(LAST_RELEASE),$(ONLY))
EACH_RELEASE := Format2Or3|GoingBack|RollingUpgrade|ExistingConfigurations|TakeTurns|ContinuesBetween

test-upgrade: programs $(filter bin/released/$(ONLY_RELEASE)%,$(RELEASED)) ## upgrade from every release and go back to those of format 3 under load, and count lost events (ONLY=last or a commit, with it TESTS=Format2Or3; needs the git history)
	TMPDIR=$$(scripts/tmpdir.sh) TEST_PROGRAMS=$(CURDIR)/bin/test go test -count=1 -vet=off -parallel 6 -timeout 45m -v -tags upgrade \
		$(if $(ONLY),-run '($(or $(TESTS),$(EACH_RELEASE)))/$(ONLY_RELEASE)') $(FLAGS) ./test/upgrade
	$(if $(ONLY),,TMPDIR=$$(scripts/tmpdir.sh) TEST_PROGRAMS=$(CURDIR)/bin/test go test -count=1 -vet=off -v -tags upgrade -run ContinuesBetween ./test/deliver)
	$(if $(filter bin/released/$(ONLY_RELEASE)%,$(RELEASED)),,$(error ONLY=$(ONLY) is no release))

releases: $(RELEASED)

bin/released/%/tidegate:
	test/upgrade/build.sh $* ./cmd/tidegate $@

bin/released/%/http:
	test/upgrade/build.sh $* ./examples/http $@

bin/released/%/consumer: test/upgrade/consumer/main.go
	test/upgrade/build.sh $* ./test/upgrade/consumer $@

test-versions: setup ## run the protocol tests on every supported PostgreSQL and nats-server (ONLY='13 18 nats-2.9.10')
	@scripts/test-versions.sh

verify-large: setup ## verify two million rows with planted faults, and print the time and memory that it takes (ROWS=2000000)
	VERIFY_ROWS=$(or $(ROWS),2000000) go test -count=1 -timeout 30m -v -run TestVerifyFindsEveryPlantedFault $(FLAGS) ./test/repair

incidents: programs ## cause every incident in docs/incidents, and follow its guide
	VERSIONS_DIR=$$(scripts/versions.sh) INCIDENTS=all $(GOTEST) -timeout 45m -parallel 8 -v $(FLAGS) ./test/incidents

recoveries: programs ## cause every pair of incidents beside supervised bridges, and recover with tidegate recover alone (SEED=1 ONLY=wal-slot-lost AT_ONCE=10); logs of failures go to bin/recoveries
	TMPDIR=$$(scripts/tmpdir.sh) RECOVERIES=all SEED=$(SEED) LOGS=$(CURDIR)/bin/recoveries TEST_PROGRAMS=$(CURDIR)/bin/test \
		go test -count=1 -vet=off -timeout 60m -parallel $(or $(AT_ONCE),10) -v -run '/$(ONLY)' $(FLAGS) ./test/recoveries

SINCE_030 := $(patsubst %,bin/released/%/tidegate,$(call releases_from,4))

retention: retention-today $(SINCE_030) ## mix takeovers, requeued rows, partitions and incidents with tidegate maintain, also on PostgreSQL 14 and after an upgrade (SEEDS=10 SEED=1)
	POSTGRES_BIN=$$(echo $$(scripts/versions.sh)/postgres-14.*/bin) $(RETENTION) -run OnlyRowsWithProof
	for program in $(abspath $(SINCE_030)); do \
		echo "From $$program:"; \
		UPGRADE_FROM=$$program $(RETENTION) -run OnlyRowsWithProof || exit; \
	done

retention-today: programs
	$(RETENTION)

RETENTION = SEEDS=$(or $(SEEDS),10) SEED=$(SEED) $(GOTEST) -parallel 6 $(FLAGS) ./test/retention

routine: programs ## make everyday changes beside a writer, and check that they cost nothing (SEED=1 SEEDS=1 STEPS=subject,rewrite ONLY=slot-own PROGRAM=path); logs of failures go to bin/routine
	TMPDIR=$$(scripts/tmpdir.sh) ROUTINE=all SEED=$(SEED) SEEDS=$(SEEDS) STEPS=$(STEPS) PROGRAM=$(abspath $(PROGRAM)) LOGS=$(CURDIR)/bin/routine TEST_PROGRAMS=$(CURDIR)/bin/test \
		go test -count=1 -vet=off -timeout 120m -parallel 8 -v -run 'TestRoutine/$(ONLY)' $(FLAGS) ./test/retention

faults: faults-each faults-commands ## inject faults with a slot and with polling, and count lost events (ROUNDS=3 SEED=; ROUNDS=1 is much shorter)

# A run of all faults writes this page, unless the name is empty.
FAULTS_DOC := $(CURDIR)/docs/faults.md

# With one round the faults are smaller, so more of them run at once.
faults-each: programs
	ROUNDS=$(or $(ROUNDS),3) SEED=$(SEED) FAULTS_DOC=$(FAULTS_DOC) \
		$(GOTEST) -timeout 4h -parallel $(if $(filter 1,$(ROUNDS)),6,4) -v $(FLAGS) ./test/faults

faults-commands: programs
	ROUNDS=$(or $(ROUNDS),3) SEED=$(SEED) $(GOTEST) -timeout 30m -v -run 'KilledAtAnyMoment|ItsCommitIsVisible' $(FLAGS) ./test/repair ./test/acceptance

chaos: programs ## let seeded faults overlap, with a slot and with polling, and run seeded migrations (SEEDS=20 SEED=1 ONLY=own|hosted|mapped|shared|due|tables|migrations|patroni STEPS=swap,lock SYNC=1); logs of failures go to bin/chaos
	$(if $(filter-out patroni%,$(ONLY)),,@scripts/setup.sh patroni)
	$(if $(filter own hosted mapped shared due tables patroni%,$(ONLY)),,VERSIONS_DIR=$$(scripts/versions.sh)) \
		SEEDS=$(or $(SEEDS),20) SEED=$(SEED) STEPS=$(STEPS) SYNC=$(SYNC) LOGS=$(CURDIR)/bin/chaos $(GOTEST) -timeout 150m -parallel 6 -v -run '/$(ONLY)' $(FLAGS) ./test/chaos

MODULES := . examples/application test/chart test/console test/goapi test/producers/watermill test/tools
# With less garbage collection, the linter and the compilers that it starts are faster.
RUN_LINT = GOGC=400 GOMEMLIMIT=4GiB $(CURDIR)/$(LINT) run --allow-parallel-runners

define lint_module
cd $(1) && go mod tidy -diff && $(RUN_LINT) ./...

endef

lint: setup $(LINT) $(PAGE)/node_modules/.package-lock.json ## check the format, the lint rules and go.mod of every module
	scripts/bundle.sh check
	@scripts/setup.sh lint
	shellcheck .ci/run bench/stages deploy/packages/tidegate-exec scripts/bundle.sh scripts/part.sh scripts/test-compose.sh scripts/tmpdir.sh test/upgrade/build.sh
	cd examples/typescript && npm ci --no-audit --no-fund && npm run lint
	cd examples/drizzle && npm ci --no-audit --no-fund && npx tsc && ../typescript/node_modules/.bin/biome lint --error-on-warnings *.ts
	cd $(PAGE) && PATH="$(CURDIR)/examples/typescript/node_modules/.bin:$$PATH" && tsc && biome lint --error-on-warnings src/*.ts src/*.tsx
	cd examples/python && ../../bin/tools/ruff check && ../../bin/tools/ruff format --diff && /usr/bin/python3 -m mypy .
	$(foreach module,$(MODULES),$(call lint_module,$(module)))
	@# These files are hidden by the build tags of the lines above. Code that only cgo needs is not unused.
	CGO_ENABLED=0 $(RUN_LINT) --tests=false --disable unused ./area ./geometry ./outbox
	GOARCH=arm64 $(RUN_LINT) --tests=false ./internal/process/prefetch
	$(RUN_LINT) --build-tags released ./bench/consumer
	$(RUN_LINT) ./internal/testkit/race.go

vulnerabilities: ## look up known vulnerabilities of the code that the program calls
	go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 ./...

fmt: $(LINT) ## format the code
	$(LINT) fmt ./...

cover: programs $(PROMTOOL) ## show the coverage of each package; fail if the core is below 95 %
	scripts/cover.sh

fuzz: setup ## run every fuzz target (FUZZTIME=30s each)
	scripts/fuzz.sh

# 0.3.0 and 0.4.0 take turns with today's build.
RIVALS := bin/released/70b98081/tidegate bin/released/2b9f8d18/tidegate
BESIDE := -released bin/released/70b98081 -also 2b9f8d18=bin/released/2b9f8d18/tidegate -rows 100000 -rounds $(or $(ROUNDS),7)

bench: bench-durable ## compare the speed with two releases, a raw publish and pg_recvlogical, with and without syncs (ROUNDS=7)
	bench/run $(BESIDE) -shapes S,B,G -polling=false

bench-durable: setup build $(RIVALS) ## measure with fsync and sync_interval: always, on one nats-server and on three
	bench/run $(BESIDE) -shapes B -sync -limit 5s -vary aggregates=1,100,10000 -only tidegate,70b98081,2b9f8d18
	bench/run $(BESIDE) -shapes B -sync -rows 20000 -only 'tidegate,70b98081,2b9f8d18,tidegate polling,70b98081 polling,2b9f8d18 polling'
	bench/run $(BESIDE) -shapes B -sync -cluster -limit 5s -vary aggregates=100,10000 -only tidegate,70b98081,2b9f8d18

bench-cluster: setup build $(RIVALS) ## measure with 3 replicas, on servers a millisecond apart
	bench/run $(BESIDE) -shapes B -limit 5s -cluster -vary aggregates=1,100,10000 -only 'tidegate,70b98081,2b9f8d18,raw publish'

bench-cost: setup build $(RIVALS) ## count the statements and blocks that a bridge costs its database
	bench/run -cost -rows 200000 -duration 30s -released bin/released/2b9f8d18
	bench/run -cost -sources 20 -duration 30s -released bin/released/2b9f8d18

bench-spill: setup build ## measure the pause of events and the spill files beside a large transaction
	ROWS=$(or $(ROWS),3000000) bench/run -spill

bench-growth: setup build ## measure speed, CPU time and memory as aggregates, payloads and tables grow
	ROUNDS=$(or $(ROUNDS),1) bench/run -shapes B -limit 10s -vary aggregates=1,10,100,10000,1000000 \
		-vary payload=100,316,5000,50000,500000 -vary tables=1,10,50

bench-tables: setup build $(RIVALS) ## measure published tables: their changes, the cost to a writer, and a copy
	bench/run -changes -rows 100000
	bench/run $(BESIDE) -copy
	bench/run $(BESIDE) -copy -distance 2ms

bench-stages: setup build bin/released/70b98081/tidegate bin/released/70b98081/bench-consumer ## measure slot, polling and inbox beside 0.3.0 (ONLY='inbox effect')
	go build -o bin/drain ./bench/drain
	go build -o bin/bench-consumer ./bench/consumer
	bench/stages bin/released/70b98081 $(ONLY)

bench-subjects: setup bin/released/$(LAST_RELEASE)/bench-consumer ## measure the CPU time of nats-server for an inbox with two subjects, in turn with the last release
	go build -o bin/bench-consumer ./bench/consumer
	CONSUMERS='$(CURDIR)/bin/bench-consumer $(CURDIR)/bin/released/$(LAST_RELEASE)/bench-consumer' go test -count=1 -vet=off -run '^$$' -bench TwoSubjects -benchtime 1x ./inbox

bench-recover: setup bin/released/9bf97ec7/tidegate ## measure the recovery of a gap and of a deleted stream, in turn with 0.7.0 (ONLY=AGap)
	go test -count=1 -vet=off -timeout 60m -tags large -run '^$$' -bench 'Recover$(ONLY)' -benchtime 1x ./test/repair $(FLAGS)

bench-deliver: programs bin/released/9bf97ec7/http ## measure tidegate deliver in turn with the example of 0.7.0, and its memory (ONLY=Memory)
	TEST_PROGRAMS=$(CURDIR)/bin/test go test -count=1 -vet=off -timeout 60m -tags upgrade -run '^$$' -bench '$(or $(ONLY),.)' -benchtime 1x ./test/deliver $(FLAGS)

bin/released/%/bench-consumer: $(wildcard bench/consumer/*.go)
	test/upgrade/build.sh $* ./bench/consumer $@

clean: ## remove what was built
	rm -rf bin dist coverage.out $(PAGE)/node_modules
	find $(PAGE)/dist -type f ! -name README.txt -delete

$(LINT): scripts/golangci-lint.sh
	@scripts/golangci-lint.sh

$(PROMTOOL): scripts/promtool.sh
	@scripts/promtool.sh
