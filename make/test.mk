# The short tests, and the order in which their packages run. The Makefile includes this file. test/README.md explains the tiers.

.PHONY: test test-all test-nocgo programs examples

# Tests are never taken from Go's cache, which sees neither the servers nor their versions. Several packages run at once, and tests
# of each. `make lint` vets.
GOTEST = TMPDIR=$$(scripts/tmpdir.sh) TEST_PROGRAMS=$(CURDIR)/bin/test bin/test/gotest -count=1 -vet=off -p 4 -parallel 3 -timeout 40m

# Every other target runs the long forms of its tests, unless FLAGS has -short.
export TEST_LONG := 1
test test-all cover: TEST_LONG :=

# Fewer garbage collections save the compiler a fifth of its time.
programs test test-all test-nocgo test-chart test-console test-upgrade examples: export GOGC := 400
# With top_pad, glibc keeps freed memory. Otherwise PostgreSQL returns it after each large query, and pays for the page faults again.
# With hugetlb, glibc asks for huge pages where the kernel offers them, so that each new session causes fewer page faults.
test test-all departures: export GLIBC_TUNABLES ?= glibc.malloc.top_pad=16777216:glibc.malloc.hugetlb=1

# Many tests run at once, so each program of `make test` gets one processor, and its scheduler does not spin. An empty value means all.
PROCESSORS := 1

# Go caches no test program, and linking them is a quarter of the work. It does not link one again that is up to date in the folder of -o.
# With -o, it would add debugging information, which slows each link. These tests wait much, so more of them run at once.
test: programs ## run the short tests of the packages that decide about rows or alerts (FLAGS='-run Name -v')
	$(GOTEST) -short -p 5 -parallel 4 -exec 'env GOMAXPROCS=$(PROCESSORS)' -ldflags=-s -o bin/test/packages/ \
		$(FLAGS) $(call longest_first,$(call unless,race,$(filter-out $(EMBEDDED),$(CONCURRENT))) $(QUICK))

# Each package runs once. Those with the race detector run beside the others, which mostly wait.
test-all: export TEST_TIMES := $(CURDIR)/bin/test/times.txt
test-all: programs $(PROMTOOL) ## run the short tests of all packages, some with the race detector, and print the twenty slowest (EXCEPT='quick slow race')
	@rm -f $(TEST_TIMES)
	@status=0; \
	$(if $(PLAIN),$(GOTEST) $(FLAGS) $(PLAIN),true) & plain=$$!; \
	if $(call unless,race,true,false); then \
		$(GOTEST) -race -p 2 $(FLAGS) $(CONCURRENT) || status=1; \
		$(MAKE) --no-print-directory -o programs test-nocgo TEST_LONG= || status=1; \
		go -C test/goapi test -count=1 $(FLAGS) . || status=1; \
	fi; \
	wait $$plain || status=1; \
	echo 'The slowest tests:'; sort -rn $(TEST_TIMES) | sed 20q; \
	exit $$status

# These equal testkit.LinkFlags. The variable makes a program overwrite the buffers that it returns for reuse.
LINK_FLAGS := -ldflags='-s -X github.com/tidegate-cdc/tidegate/internal/process/buffers.underTest=1'

# Without these, each package's tests would link their own.
programs: servers
	go build $(LINK_FLAGS) -o bin/test/ ./cmd/tidegate ./internal/testkit/natsd ./internal/testkit/gotest

test-nocgo: programs ## build the program without cgo, and test it from end to end, and the package bridge in another module
	CGO_ENABLED=0 go build $(LINK_FLAGS) -o bin/nocgo/ ./cmd/tidegate
	ln -sf ../test/natsd bin/nocgo/
	$(subst =$(CURDIR)/bin/test,=$(CURDIR)/bin/nocgo,$(GOTEST)) -run TestRowsArriveOnceFromEndToEnd ./test/acceptance
	$(subst =$(CURDIR)/bin/test,=$(CURDIR)/bin/nocgo,$(GOTEST)) -tags nocgo $(FLAGS) ./test/nocgo

EXAMPLES := ./examples ./test/recipes

examples: programs $(PROMTOOL) ## run the examples and the recipes, in Go, TypeScript and Python (FLAGS=-short)
	@scripts/setup.sh examples
	$(GOTEST) -tags orms $(FLAGS) $(EXAMPLES)

# Packages without tests are not compiled.
PACKAGES = $(filter-out $(EXAMPLES),$(patsubst $(shell go list -m)%,.%,$(shell go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...)))

# Each package is in one group: race if it is CONCURRENT, slow if it is SLOW, and otherwise quick. So `make test` runs a new package.
# EXCEPT names groups to leave out. The longest packages start first, so that none runs alone at the end.
unless = $(if $(filter $(1),$(EXCEPT)),$(3),$(2))
longest_first = $(filter $(1),$(LONGEST)) $(filter-out $(LONGEST),$(1))
QUICK = $(call longest_first,$(filter-out $(SLOW) $(CONCURRENT),$(PACKAGES)))
PLAIN = $(strip $(call unless,quick,$(QUICK)) $(call unless,slow,$(SLOW)))

LONGEST := ./internal/bridge/poller ./test/proof ./internal/bridge/wal/start ./internal/accounting/unsent ./internal/accounting/selfcheck \
	./test/keys ./test/together ./internal/bridge/wal/parker ./internal/bridge/wal/tablecopy ./internal/ordered ./internal/operate/maintain \
	./internal/compare/missing ./internal/operate/accept ./internal/operate/monitor ./internal/operate/remove ./internal/outboxsql \
	./internal/tables/catalog ./outbox

# `make test` leaves these out. They test the built program as a whole, how it is installed and upgraded, commands that only
# explain, or the repository and its tools.
SLOW := \
	./test/acceptance \
	./cmd/tidegate \
	./internal/operate/doctor \
	./deploy \
	./test/outboxes \
	./test/repair \
	./test/consumers \
	./test/owner \
	./test/accounts \
	./test/tenants \
	./test/corrections \
	./test/writers \
	./test/deliver \
	./test/unattended \
	./test/faults \
	./docs \
	./test/incidents \
	./test/recoveries \
	./test/retention \
	./test/transcripts \
	./test/maps \
	./test/names \
	./test/upgrade \
	./internal/sandbox/demo \
	./migrations \
	./internal/operate/console \
	./internal/operate/detect \
	./internal/operate/grants \
	./internal/config \
	./internal/bridge/wal/format1 \
	./internal/sandbox/pgcluster \
	./internal/arch \
	./test/surface \
	./test/chaos \
	./test/versions \
	./test/producers \
	./bench/drain \
	./internal/testkit/long \
	./internal/testkit \
	./internal/testkit/leastprivilege \
	./internal/testkit/state \
	./test/mutants \
	./internal/operate/explain

# `make test` leaves this out too. It only starts and stops the bridge inside an application.
EMBEDDED := ./bridge

# The race detector watches the packages whose goroutines share memory.
CONCURRENT := \
	./internal/bridge/poller \
	$(EMBEDDED) \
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
	./internal/pg/pgsession \
	./internal/sandbox/reaper \
	./internal/process/health
