# The long suites, and the tests that need more than Go and the servers. The Makefile includes this file.

.PHONY: mutants repeat long soak test-long test-long-race test-long-sim test-long-slow test-long-quick test-long-faults test-chart test-compose test-console
.PHONY: screenshots test-gis test-release test-upgrade releases test-versions verify-large incidents recoveries interruptions writers together tenants departures corrections retention retention-today routine
.PHONY: faults faults-each faults-commands chaos vulnerabilities cover fuzz

mutants: servers ## plant bugs in the code that decides about rows, and check that a short test catches each (ONLY='maintain deletes')
	TMPDIR=$$(scripts/tmpdir.sh) go test -count=1 -vet=off -parallel 8 -timeout 60m -v -tags mutants $(if $(ONLY),-run '/$(ONLY)') $(FLAGS) ./test/mutants

repeat: programs ## look for unsteady tests: repeat make test in other orders, beside busy cores (ROUNDS=4 SEED=1 TARGET=test-all FLAGS='-run Name -count 50')
	@scripts/repeat.sh $(or $(TARGET),test)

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
SUITES := ./test/faults ./test/chaos ./test/incidents ./test/recoveries ./test/together ./test/tenants ./test/corrections ./test/retention ./test/upgrade
# The race detector also watches the packages that run a bridge or a publisher in their own process.
RACED = ./internal/ordered ./internal/bridge/relay ./internal/bridge/service ./internal/geo/features ./internal/operate/accept \
	$(addprefix ./internal/bridge/wal/,parker start drift tablecopy) $(CONCURRENT)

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

test-release: servers ## install, upgrade and remove the Debian package of dist/ on this machine (as root)
	go test -count=1 -timeout 10m -v -tags release -run TestPackage $(FLAGS) ./deploy

# The released commits, oldest first. A new release is added here, and the tests read this line. The first has no inbox, and so no consumer.
RELEASES := 1e0e163 dedcfe5 8e3129e8 70b98081 2b9f8d18 5b5eae35 0c85c664 9bf97ec7 a3de8b98 43481b42 ca2df8c3 0fa3493b 458fa613 656eb568
releases_from = $(wordlist $(1),$(words $(RELEASES)),$(RELEASES))
# http is the example that preceded tidegate deliver. The command continues its consumers.
RELEASED := $(RELEASES:%=bin/released/%/tidegate) $(patsubst %,bin/released/%/consumer,$(call releases_from,2)) bin/released/9bf97ec7/http
LAST_RELEASE := $(lastword $(RELEASES))
LAST := bin/released/$(LAST_RELEASE)
# ONLY chooses a release since dedcfe5. TESTS are then those that have a subtest for it, and need no other release.
ONLY_RELEASE = $(patsubst last,$(LAST_RELEASE),$(ONLY))
EACH_RELEASE := Format2Or3|GoingBack|RollingUpgrade|ExistingConfigurations|Migrating|ContinuesBetween

test-upgrade: programs $(filter bin/released/$(ONLY_RELEASE)%,$(RELEASED)) ## upgrade from every release under load, run beside the last one and go back to it, and count lost events (ONLY=last or a commit, with it TESTS=Format2Or3; needs the git history)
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

test-versions: servers ## run the protocol tests on every supported PostgreSQL and nats-server (ONLY='13 18 nats-2.9.10')
	@scripts/test-versions.sh

verify-large: servers ## verify two million rows with planted faults, and print the time and memory that it takes (ROWS=2000000)
	VERIFY_ROWS=$(or $(ROWS),2000000) go test -count=1 -timeout 30m -v -run TestVerifyFindsEveryPlantedFault $(FLAGS) ./test/repair

incidents: programs ## cause every incident of the manual, and follow its guide
	VERSIONS_DIR=$$(scripts/versions.sh) INCIDENTS=all $(GOTEST) -timeout 45m -parallel 8 -v $(FLAGS) ./test/incidents

recoveries: programs ## cause every pair of incidents beside supervised bridges, and recover with tidegate recover alone (SEED=1 ONLY=wal-slot-lost AT_ONCE=10 PROGRAM=path; ONLY=past- SEEDS=20 UPGRADE_FROM=path for the drawn pasts); logs of failures go to bin/recoveries
	TMPDIR=$$(scripts/tmpdir.sh) RECOVERIES=all SEED=$(SEED) SEEDS=$(SEEDS) PROGRAM=$(abspath $(PROGRAM)) UPGRADE_FROM=$(abspath $(UPGRADE_FROM)) \
		LOGS=$(CURDIR)/bin/recoveries TEST_PROGRAMS=$(CURDIR)/bin/test \
		go test -count=1 -vet=off -timeout 60m -parallel $(or $(AT_ONCE),10) -v -run '/$(ONLY)' $(FLAGS) ./test/recoveries

interruptions: programs ## interrupt first starts and recoveries at drawn moments, while rows are written and deleted (SEEDS=12 SEED=1 ONLY=first-start AT_ONCE=4 PROGRAM=path)
	SEED=$(SEED) SEEDS=$(or $(SEEDS),12) PROGRAM=$(abspath $(PROGRAM)) $(GOTEST) -parallel $(or $(AT_ONCE),4) -v -run 'InterruptedCopiesLoseNothing/$(ONLY)' $(FLAGS) ./test/repair

writers: programs ## run what applications do, with and without our triggers, and compare the outcomes (SEEDS=56 SEED=1 PROGRAM=path)
	SEED=$(SEED) SEEDS=$(or $(SEEDS),56) PROGRAM=$(abspath $(PROGRAM)) $(GOTEST) $(FLAGS) ./test/writers

together: programs ## let replicas and commands meet at one source, with one held at a drawn request (SEEDS=200 SEED=1 AT_ONCE=8 PROGRAM=path); logs of failures go to bin/together
	TMPDIR=$$(scripts/tmpdir.sh) SEED=$(SEED) SEEDS=$(or $(SEEDS),200) PROGRAM=$(abspath $(PROGRAM)) LOGS=$(CURDIR)/bin/together TEST_PROGRAMS=$(CURDIR)/bin/test \
		go test -count=1 -vet=off -timeout 120m -parallel $(or $(AT_ONCE),8) -v $(FLAGS) ./test/together

POLLER_PATH = $(patsubst last,$(LAST)/tidegate,$(POLLER))

tenants: programs $(POLLER_PATH) ## lock, alter and drop a few of many outboxes, and count how long the others wait (SEEDS=60 SEED=1 AT_ONCE=4 PROGRAM=path POLLER=last or a path); logs of failures go to bin/tenants
	TMPDIR=$$(scripts/tmpdir.sh) SEED=$(SEED) SEEDS=$(or $(SEEDS),60) PROGRAM=$(abspath $(PROGRAM)) POLLER=$(abspath $(POLLER_PATH)) \
		LOGS=$(CURDIR)/bin/tenants TEST_PROGRAMS=$(CURDIR)/bin/test go test -count=1 -vet=off -timeout 120m -parallel $(or $(AT_ONCE),4) -v -skip Departure $(FLAGS) ./test/tenants

departures: programs ## let tenants leave while the bridge runs, is down or is killed, with a slot and with polling (SEEDS=100 SEED=1 AT_ONCE=8 PROGRAM=path); logs of failures go to bin/tenants
	TMPDIR=$$(scripts/tmpdir.sh) SEED=$(SEED) SEEDS=$(or $(SEEDS),100) PROGRAM=$(abspath $(PROGRAM)) \
		LOGS=$(CURDIR)/bin/tenants TEST_PROGRAMS=$(CURDIR)/bin/test go test -count=1 -vet=off -timeout 120m -exec 'env GOMAXPROCS=$(PROCESSORS)' -parallel $(or $(AT_ONCE),8) -v -run Departure $(FLAGS) ./test/tenants

corrections: programs ## correct, scrub or delete parked rows, and retry them among kills, with a slot and with polling (SEEDS=100 SEED=1 AT_ONCE=6 PROGRAM=path)
	SEED=$(SEED) SEEDS=$(or $(SEEDS),100) PROGRAM=$(abspath $(PROGRAM)) $(GOTEST) -timeout 60m -parallel $(or $(AT_ONCE),6) -v $(FLAGS) ./test/corrections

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

# A run of all faults writes this report.
FAULTS_DOC := $(CURDIR)/bin/faults.md

# With one round the faults are smaller, so more of them run at once.
faults-each: programs
	ROUNDS=$(or $(ROUNDS),3) SEED=$(SEED) FAULTS_DOC=$(FAULTS_DOC) \
		$(GOTEST) -timeout 4h -parallel $(if $(filter 1,$(ROUNDS)),6,4) -v $(FLAGS) ./test/faults

faults-commands: programs
	ROUNDS=$(or $(ROUNDS),3) SEED=$(SEED) $(GOTEST) -timeout 30m -v -run 'KilledAtAnyMoment|ItsCommitIsVisible|AFullTMPDIR' $(FLAGS) ./test/repair ./test/acceptance

chaos: programs ## let seeded faults overlap, with a slot and with polling, and run seeded migrations (SEEDS=20 SEED=1 ONLY=own|hosted|mapped|shared|due|tables|migrations|orm|patroni STEPS=swap,lock SYNC=1); logs of failures go to bin/chaos
	$(if $(filter-out patroni%,$(ONLY)),,@scripts/setup.sh patroni)
	$(if $(filter own hosted mapped shared due tables orm patroni%,$(ONLY)),,VERSIONS_DIR=$$(scripts/versions.sh)) \
		SEEDS=$(or $(SEEDS),20) SEED=$(SEED) STEPS=$(STEPS) SYNC=$(SYNC) LOGS=$(CURDIR)/bin/chaos $(GOTEST) -timeout 150m -parallel 6 -v -run '/$(ONLY)' $(FLAGS) ./test/chaos

vulnerabilities: ## look up known vulnerabilities of the code that the program calls
	go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 ./...

cover: programs $(PROMTOOL) ## show the coverage of each package; fail if the core is below 95 %
	scripts/cover.sh

fuzz: servers ## run every fuzz target (FUZZTIME=30s each)
	scripts/fuzz.sh
