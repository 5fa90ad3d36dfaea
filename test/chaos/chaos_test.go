// Package chaos_test lets seeded faults overlap, while two bridges, an operator, maintain and an inbox work. Then it compares a
// ledger of all committed rows with the stream and with the consumer's table, and published tables with their consumers' copies.
// `make chaos` runs it.
//
// ONLY selects a variant. The first four run with a slot and with polling:
//
//   - own uses tidegate's table.
//   - hosted has no superuser, and has TLS, changing passwords, PgBouncer, and a limited NATS account behind a leaf node.
//   - shared has three inbox processes, whose batch handler sometimes fails. They are stopped, killed, frozen and disconnected.
//   - mapped has text ids, a status column, JSON paths, dotted topics, rows of another relay, and invalid JSON.
//   - due polls rows that are due later, and brings some forward.
//   - tables edits published tables during snapshots and a lost slot.
//   - patroni takes one bridge through restarts, switchovers and failovers of a real Patroni, in each of its modes of replication.
//
// SYNC=1 lets nats-server sync every write, so that backlogs are sent in batches of many aggregates.
//
// # Migrations of published tables
//
// ONLY=migrations changes the schema and the configuration of published tables, while an application writes to them and to an outbox. Each
// step runs while the bridge streams, takes a snapshot or is stopped. The test follows the fixes that the bridge prints, and nothing else.
// The seeds take turns on the installed PostgreSQL, on 18 and on 13. A seed fails in these cases:
//
//   - A consumer of a table or of an area differs from the table.
//   - A message has an unlisted column, or a row of another table.
//   - A statement of the application fails.
//   - The outbox stops, or loses or repeats a row. Only the restore of the whole database may end the bridge.
//
// STEPS=swap,lock draws only these kinds of step, and STEPS=-crash all others. The kinds are in migrations_steps_test.go.
//
// # Migrations of outboxes and layers
//
// ONLY=orm runs the SQL that ORMs write on an outbox of events, an outbox of features, and their layer. A seed chooses the mark, a table or
// a view, and for each migration whether the bridge is stopped, and whether it is one transaction or several. STEPS selects among the kinds
// in orm_steps_test.go. If events stop, the test follows the fixes of the bridge, status and doctor. A seed fails in these cases:
//
//   - An event is lost, repeated or out of order, or a row that a former relay has finished is published.
//   - A feature that exists is called missing, or has a wrong place or name.
//   - A migration fails, unless the comment of the polling index has warned of it, and dropping that index helps.
//   - The bridge reports one outbox as stopped, and does not publish another.
package chaos_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

func TestMain(m *testing.M) {
	testkit.ForbidFalseAlarms(selfcheck.MissingRowsWarning)
	if len(os.Args) != 4 || os.Args[1] != instanceArg {
		testkit.Main(m)
	} else if err := runInstance(os.Args[2], os.Args[3]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

const (
	stormLength = 25 * time.Second
	patience    = 3 * time.Minute // for the recovery; longer than PostgreSQL keeps the locks of a silent connection
)

// setting returns a number from the environment, or 1.
func setting(t *testing.T, name string) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), "1"), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// variant is what a run is made of. Four seeds in a row cover every combination, and twelve those of a mapped table.
type variant struct {
	kind       string // source.kind
	hosted     bool
	mapped     bool
	shared     bool
	due        bool
	tables     bool
	migrations bool
	orm        bool
	seed       uint64
}

func (v variant) name() string {
	profile := "own"
	if v.hosted {
		profile = "hosted"
	} else if v.mapped {
		profile = "mapped"
	} else if v.shared {
		profile = "shared"
	} else if v.due {
		profile = "due"
	} else if v.tables {
		profile = "tables"
	} else if v.migrations {
		profile = "migrations"
	} else if v.orm {
		profile = "orm"
	}
	return fmt.Sprintf("%s-%s-%d", profile, v.kind, v.seed)
}

func (v variant) replicas() int {
	if v.seed%2 == 0 && !v.hosted {
		return 3
	}
	return 1
}

func (v variant) published() string { return []string{"mark", "delete"}[v.seed/2%2] }
func (v variant) keepsRows() bool   { return v.kind == "wal" || v.published() == "mark" }

func TestOverlappingFaultsLoseNothing(t *testing.T) {
	testkit.Long(t)
	part := testkit.PartOf(t)
	for n := range setting(t, "SEEDS") {
		for _, v := range []variant{
			{kind: "wal"},
			{kind: "wal", hosted: true},
			{kind: "wal", mapped: true},
			{kind: "wal", shared: true},
			{kind: "poll"},
			{kind: "poll", hosted: true},
			{kind: "poll", mapped: true},
			{kind: "poll", shared: true},
			{kind: "poll", due: true},
		} {
			v.seed = setting(t, "SEED") + n
			part.Run(v.name(), func(t *testing.T) {
				t.Parallel()
				run(t, v)
			})
		}
	}
}

func run(t *testing.T, v variant) {
	s := newSystem(t, v)
	writer, endPoison := load.Write(t, s.URL, 30, v.seed), s.writePoison()
	operator := s.operate()
	if v.due {
		s.bringForward()
	}
	faults := s.storm(rand.New(rand.NewPCG(v.seed, 0)))
	if v.shared {
		s.loseInstance()
	}
	writer.End()
	endPoison()
	s.settle()
	if v.shared {
		s.checkSharing()
	}
	if v.due {
		s.checkDue()
	}
	if v.mapped {
		s.checkMapping()
		s.allowTies()
	}

	t.Logf("%s, %d servers, %d faults, %d retries, %d discards", v.name(), len(s.servers), faults, operator.retries.Load(), operator.discards.Load())
	committed := s.checkEvents()
	if committed == 0 || operator.retries.Load() == 0 || operator.discards.Load() == 0 {
		t.Error("no row was committed, retried or discarded: the run proves too little")
	}
	for _, b := range s.bridges {
		b.WaitReady(t, patience)
	}
	for _, b := range s.bridges {
		env.Stop(t, b.Process)
	}
}

// settle waits until the consumer has every row, and the outbox is empty: maintain or polling deletes what is published or
// discarded. If that does not happen, the comparison still has to show what is missing.
func (s *system) settle() {
	rows := "outbox"
	if s.due {
		rows = dueLeft
	}
	query := "SELECT ARRAY[(SELECT count(*) FROM " + rows + "), (SELECT count(*) FROM ledger) - (SELECT count(DISTINCT id) FROM applied)]"
	for deadline := testkit.NewDeadline(patience); ; s.pass(500 * time.Millisecond) {
		if len(s.instances) > 0 { // each new process refuses an event once more, and the pause after five attempts exceeds the patience
			testkit.Exec(s.t, s.URL, "UPDATE tidegate_inbox.parked SET retry_at = now() WHERE attempts >= 4 AND retry_at > now()")
		}
		left := testkit.Value[[]int](s.t, s.URL, query)
		switch inOutbox, unapplied := left[0], left[1]; {
		case inOutbox == 0 && unapplied == 0:
			return
		case deadline.Passed(inOutbox + unapplied):
			s.t.Errorf("no progress for %s after the last fault: %d rows in the outbox, %d not applied", patience, inOutbox, unapplied)
			return
		}
	}
}

// checkEvents compares the ledger with the stream and with the consumer's table. It returns the number of rows.
func (s *system) checkEvents() (committed int) {
	stream, consumer := s.Compare(s.t), s.compareConsumer()
	counts := fmt.Sprintf("stream: %s; consumer: %s", stream, consumer)
	if stream.Clean() && consumer.Clean() {
		s.t.Log(counts)
	} else {
		s.t.Errorf("rows and events differ; repeat it with make chaos SEED=%d SEEDS=1; %s", s.seed, counts)
	}
	return stream.Committed
}

// compareConsumer compares the ledger with the effects of the inbox's handler, in their order.
func (s *system) compareConsumer() *audit.Report {
	ledger := s.Ledger(s.t)
	const query = `SELECT json_build_object('Sequence', n, 'ID', id, 'AggregateType', aggregate_type, 'AggregateID', aggregate_id) FROM applied ORDER BY n`
	for _, m := range testkit.Column[audit.Message](s.t, s.URL, query) {
		ledger.Store(m)
	}
	report := ledger.Report()
	return &report
}
