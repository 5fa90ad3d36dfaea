# The everyday targets. The folder make has the others, and `make help` lists all.
# Every target that needs PostgreSQL, PostGIS or a C compiler depends on setup.

LINT := bin/tools/golangci-lint
PROMTOOL := bin/tools/promtool bin/tools/prometheus
PAGE := internal/operate/console/page

# The linter caches findings by content, with absolute paths. A cache that checkouts share applies the nolint
# comments of another checkout, or none if that one is gone.
export GOLANGCI_LINT_CACHE := $(CURDIR)/bin/tools/lint-cache

.DEFAULT_GOAL := help
.PHONY: help setup demo demo-picture examples build page site site-view release programs test test-all test-nocgo lint fmt clean

help: ## show this list
	@awk 'BEGIN { FS = ":.*## " } /^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## install PostgreSQL, PostGIS, PgBouncer and a C compiler if they are missing (Debian, Ubuntu)
	@scripts/setup.sh

demo: ## watch tidegate get through failures, on throwaway servers (SOURCE=poll RATE=50); DURATION=20s prints every event instead
	@scripts/setup.sh demo
	@if command -v node >/dev/null && command -v npm >/dev/null; then $(MAKE) --no-print-directory --silent page; fi
	go build -o bin/tidegate ./cmd/tidegate
	bin/tidegate demo $(if $(DURATION),--duration $(DURATION),--story) $(if $(RATE),--rate $(RATE)) $(if $(SOURCE),--source $(SOURCE))

demo-picture: build ## retake the README's picture, from a run of the demo
	@scripts/setup.sh demo
	go run ./internal/testkit/demopicture bin/tidegate docs/images/demo.svg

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

%/node_modules/.package-lock.json: %/package-lock.json
	@scripts/setup.sh page
	cd $* && npm ci --no-audit --no-fund

site: site/node_modules/.package-lock.json ## build the manual as a static site into bin/site, and check its links
	cd site && node_modules/.bin/vitepress build

# `vitepress preview` would listen on every interface.
site-view: site ## build that site, and serve it on this machine (PORT=4173)
	cd site && node_modules/.bin/vite preview --outDir ../bin/site --host 127.0.0.1 $(if $(PORT),--port $(PORT))

release: page ## build archives, packages, an image, the chart and an SBOM into dist/ (Debian, Ubuntu)
	@scripts/setup.sh release
	scripts/release.sh

# Fewer garbage collections save the compiler a fifth of its time.
programs test test-all test-nocgo test-chart test-console test-upgrade examples: export GOGC := 400
# With this, glibc keeps freed memory. Otherwise PostgreSQL returns it after each large query, and pays for the page faults again.
test test-all: export GLIBC_TUNABLES ?= glibc.malloc.top_pad=16777216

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
	$(GOTEST) -skip $(call any_of,$(COSTLY)) $(FLAGS) $(LONGEST) $(call unless,race,$(CONCURRENT)) $(filter-out $(LONGEST),$(QUICK)) || status=1; \
	wait $$slow || status=1; \
	exit $$status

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

# Without these, each package's tests would link their own.
programs: setup
	go build -ldflags=-s -o bin/test/ ./cmd/tidegate ./internal/testkit/natsd ./internal/testkit/gotest

test-nocgo: programs ## build the program without cgo, and test it from end to end, and the package bridge in another module
	CGO_ENABLED=0 go build -ldflags=-s -o bin/nocgo/ ./cmd/tidegate
	ln -sf ../test/natsd bin/nocgo/
	$(subst =$(CURDIR)/bin/test,=$(CURDIR)/bin/nocgo,$(GOTEST)) -run TestRowsArriveOnceFromEndToEnd ./test/acceptance
	$(subst =$(CURDIR)/bin/test,=$(CURDIR)/bin/nocgo,$(GOTEST)) -tags nocgo $(FLAGS) ./test/nocgo

MODULES := . examples/application test/chart test/console test/goapi test/producers/watermill test/tools
# With less garbage collection, the linter and the compilers that it starts are faster.
RUN_LINT = GOGC=400 GOMEMLIMIT=4GiB $(CURDIR)/$(LINT) run --allow-parallel-runners

define lint_module
cd $(1) && go mod tidy -diff && $(RUN_LINT) ./...

endef

lint: setup $(LINT) $(PAGE)/node_modules/.package-lock.json site/node_modules/.package-lock.json ## check the format, the lint rules and go.mod of every module
	scripts/bundle.sh check
	@scripts/setup.sh lint
	shellcheck .ci/run bench/stages deploy/packages/tidegate-exec scripts/bundle.sh scripts/part.sh scripts/repeat.sh scripts/test-compose.sh scripts/tmpdir.sh test/upgrade/build.sh
	cd examples/typescript && npm ci --no-audit --no-fund && npm run lint
	cd examples/drizzle && npm ci --no-audit --no-fund && npx tsc && ../typescript/node_modules/.bin/biome lint --error-on-warnings *.ts
	cd $(PAGE) && PATH="$(CURDIR)/examples/typescript/node_modules/.bin:$$PATH" && tsc && biome lint --error-on-warnings src/*.ts src/*.tsx
	cd site && PATH="$(CURDIR)/examples/typescript/node_modules/.bin:$$PATH" && tsc && biome lint --error-on-warnings .vitepress/*.ts .vitepress/theme
	cd examples/python && ../../bin/tools/ruff check && ../../bin/tools/ruff format --diff && /usr/bin/python3 -m mypy .
	$(foreach module,$(MODULES),$(call lint_module,$(module)))
	@# These files are hidden by the build tags of the lines above. Code that only cgo needs is not unused.
	CGO_ENABLED=0 $(RUN_LINT) --tests=false --disable unused ./area ./geometry ./outbox
	GOARCH=arm64 $(RUN_LINT) --tests=false ./internal/process/prefetch
	$(RUN_LINT) --build-tags released ./bench/consumer
	$(RUN_LINT) ./internal/testkit/race.go

fmt: $(LINT) ## format the code
	$(LINT) fmt ./...

clean: ## remove what was built
	rm -rf bin dist coverage.out $(PAGE)/node_modules site/node_modules
	find $(PAGE)/dist -type f ! -name README.txt -delete

$(LINT): scripts/golangci-lint.sh
	@scripts/golangci-lint.sh

$(PROMTOOL): scripts/promtool.sh
	@scripts/promtool.sh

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
	./deploy \
	./test/transcripts \
	./test/maps \
	./test/names \
	./test/upgrade \
	./internal/sandbox/demo \
	./migrations \
	./internal/bridge/wal/parker \
	./internal/operate/accept \
	./internal/accounting/unsent \
	./internal/accounting/selfcheck \
	./internal/operate/maintain \
	./internal/operate/console \
	./internal/bridge/wal/format1 \
	./internal/bridge/wal/drift \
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
	./test/mutants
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
	TestHolderKeepsItsSubjectsThroughOutagesOfBothServers \
	TestTwoBridgesServeTwoDatabases \
	TestABridgeLeavesTheProcessAlone
any_of = "^($$(echo $(1) | tr ' ' '|'))$$"

include make/suites.mk make/bench.mk
