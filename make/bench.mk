# The benchmarks. The Makefile includes this file after suites.mk, which names the releases.

.PHONY: bench bench-durable bench-cluster bench-layers bench-start bench-cost bench-outboxes bench-tenants bench-spill bench-growth bench-tables bench-stages bench-subjects bench-recover bench-deliver bench-writers

# The last release takes turns with today's build.
BESIDE := -released $(LAST) -rows 100000 -rounds $(or $(ROUNDS),7)

bench: bench-durable ## compare the speed with the last release, a raw publish and pg_recvlogical, with and without syncs (ROUNDS=7)
	bench/run $(BESIDE) -shapes S,B,G -polling=false

bench-durable: servers build $(LAST)/tidegate ## measure with fsync and sync_interval: always, on one nats-server and on three
	bench/run $(BESIDE) -shapes B -sync -limit 5s -vary aggregates=1,100,10000 -only tidegate,$(LAST_RELEASE)
	bench/run $(BESIDE) -shapes B -sync -rows 20000 -only 'tidegate,$(LAST_RELEASE),tidegate polling,$(LAST_RELEASE) polling'
	bench/run $(BESIDE) -shapes B -sync -cluster -limit 5s -vary aggregates=100,10000 -only tidegate,$(LAST_RELEASE)

bench-cluster: servers build $(LAST)/tidegate ## measure with 3 replicas, on servers a millisecond apart
	bench/run $(BESIDE) -shapes B -limit 5s -cluster -vary aggregates=1,100,10000 -only 'tidegate,$(LAST_RELEASE),raw publish'

LAYERS = bench/run -released $(LAST) -rows 40000 -rounds $(or $(ROUNDS),5)

bench-layers: servers build $(LAST)/tidegate ## measure geometries with a long tail and of equal size, near and 4 ms away, in turn with the last release
	$(LAYERS) -shapes T,W -distance 4ms -near-nats
	$(LAYERS) -shapes G -distance 4ms -near-nats -rows 100000
	$(LAYERS) -shapes T
	$(LAYERS) -shapes G

bench-start: servers build $(LAST)/tidegate ## measure how soon a restarted bridge publishes, with both servers 10 ms away, in turn with the last release
	bench/run -resume -distance 10ms -released $(LAST) -rounds $(or $(ROUNDS),7)

bench-cost: servers build $(LAST)/tidegate ## count the requests, statements and blocks that a bridge costs its database, beside the last release
	bench/run -cost -rows 20000 -duration 60s -released $(LAST)
	bench/run -cost -sources 20 -duration 30s -released $(LAST)

OUTBOXES := 1,50,200
KINDS := wal,poll

bench-outboxes: servers build $(LAST)/tidegate ## count round trips and requests with many outboxes, beside the last release up to RIVAL of them (OUTBOXES=1,50,200 KINDS=wal,poll IDLE=60s RIVAL=50)
	bench/run -outboxes $(OUTBOXES) -kinds $(KINDS) -duration $(or $(IDLE),60s) \
		-released $(LAST) -rival-outboxes $(or $(RIVAL),50)

bench-tenants: servers build ## measure 10,000 tenants in one outbox, in turn with one tenant, with a slot and with polling
	bench/run -shapes B -tenants 10000 -rows 100000 -rounds $(or $(ROUNDS),7) -only 'tidegate,one tenant,tidegate polling,one tenant polling'

bench-spill: servers build ## measure the pause of events and the spill files beside a large transaction
	ROWS=$(or $(ROWS),3000000) bench/run -spill

bench-growth: servers build ## measure speed, CPU time and memory as aggregates, payloads and tables grow
	ROUNDS=$(or $(ROUNDS),1) bench/run -shapes B -limit 10s -vary aggregates=1,10,100,10000,1000000 \
		-vary payload=100,316,5000,50000,500000 -vary tables=1,10,50

bench-tables: servers build $(LAST)/tidegate ## measure published tables: their changes, the cost to a writer, and a copy
	bench/run -changes -rows 100000
	bench/run $(BESIDE) -copy
	bench/run $(BESIDE) -copy -distance 2ms

bench-stages: servers build $(LAST)/tidegate $(LAST)/bench-consumer ## measure slot, polling and inbox beside the last release (ONLY='inbox effect')
	go build -o bin/drain ./bench/drain
	go build -o bin/bench-consumer ./bench/consumer
	bench/stages $(LAST) $(ONLY)

bench-subjects: servers $(LAST)/bench-consumer ## measure the CPU time of nats-server for an inbox with two subjects, in turn with the last release
	go build -o bin/bench-consumer ./bench/consumer
	CONSUMERS='$(CURDIR)/bin/bench-consumer $(CURDIR)/$(LAST)/bench-consumer' go test -count=1 -vet=off -run '^$$' -bench TwoSubjects -benchtime 1x ./inbox

bench-recover: servers $(LAST)/tidegate ## measure the recovery of a gap and of a deleted stream, also before a full slot, in turn with the last release (ONLY=AGap; ONLY=BeforeAFullSlot ROWS=1000000 ROUNDS=2 PROGRAM=path)
	ROWS=$(ROWS) ROUNDS=$(ROUNDS) PROGRAM=$(abspath $(PROGRAM)) go test -count=1 -vet=off -timeout 60m -tags large -run '^$$' -bench 'Recover$(ONLY)' -benchtime 1x ./test/repair $(FLAGS)

bench-writers: programs $(LAST)/tidegate ## measure what our triggers cost the application, in turn with no trigger and with the last release (ONLY=Polling ROUNDS=5)
	TEST_PROGRAMS=$(CURDIR)/bin/test go test -count=1 -vet=off -timeout 60m -run '^$$' -bench '$(or $(ONLY),.)' -benchtime $(or $(ROUNDS),5)x ./test/writers $(FLAGS)

bench-deliver: programs $(LAST)/tidegate ## measure tidegate deliver in turn with the last release, and its memory (ONLY=Memory)
	TEST_PROGRAMS=$(CURDIR)/bin/test go test -count=1 -vet=off -timeout 60m -tags upgrade -run '^$$' -bench '$(or $(ONLY),.)' -benchtime 1x ./test/deliver $(FLAGS)

bin/released/%/bench-consumer: $(wildcard bench/consumer/*.go)
	test/upgrade/build.sh $* ./bench/consumer $@
