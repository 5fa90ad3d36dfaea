package faults_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// pollFaults are faults of bridges that read the table and no slot. Several of them publish at the same time.
func pollFaults() []fault {
	pollers := &pollers{}
	return []fault{{
		name: "four polling bridges, killed and paused", description: "four bridges share a backlog of 20,000 to 100,000 rows, and each publishes at least a tenth; then one after the other is killed or paused",
		except: map[env.Mode]string{env.Slot: "one bridge reads a slot"},
		short:  3, manyRounds: true, plain: true, setUp: pollers.setUp, inject: pollers.inject, check: pollers.check,
	}}
}

// pollers holds the bridges of the fault. The test run's own bridge is the first.
type pollers struct{ running [4]*testkit.Process }

func (p *pollers) setUp(*testing.T, *env.Options) func(*testRun) {
	return func(tr *testRun) {
		tr.Env = map[string]string{"TIDEGATE_POLL_MAX_DELAY": "50ms"} // in a second, the others could publish the whole backlog
		for i := range p.running {
			p.running[i] = tr.Start(tr)
		}
		rows := tr.scale(20_000, 100_000)
		backlog := fmt.Sprintf(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
			SELECT 'order', 'b' || i %% 5000, 'imported', jsonb_build_object('n', i) FROM generate_series(1, %d) i;`, rows)
		tr.commit(backlog)
		p.wantShares(tr, rows)
		tr.commit(backlog)
		tr.bridge = p.running[0]
	}
}

// wantShares waits until the backlog is published. Each bridge must have published at least a tenth of it.
func (p *pollers) wantShares(tr *testRun, rows int) {
	tr.Helper()
	tr.awaitTotal(uint64(rows))
	least := float64(rows) / 10
	if !tr.long { // beside other tests, the shares depend on the machine's load
		least = 1
	}
	for i, b := range p.running {
		n := b.Metric(tr, "outbox_rows_relayed_total")
		tr.Logf("bridge %d has published %.0f of %d rows", i+1, n, rows)
		if n < least {
			tr.Errorf("bridge %d has published less than %.0f rows", i+1, least)
		}
	}
}

func (p *pollers) inject(tr *testRun) {
	i := tr.random.IntN(len(p.running))
	b := p.running[i]
	if tr.round%2 == 0 {
		b.Signal(tr, syscall.SIGSTOP)
		tr.waitOutage()
		b.Signal(tr, syscall.SIGCONT)
		return
	}
	b.Kill(tr)
	tr.waitOutage()
	p.running[i] = tr.Start(tr)
	tr.bridge = p.running[0]
}

// check stops the other bridges.
func (p *pollers) check(tr *testRun) {
	for _, b := range p.running[1:] {
		env.Stop(tr, b)
	}
}
