package outboxes_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// advised is a table in testdata, after an optional change.
type advised struct {
	name, file, table, change string
	// slow is the reason that doctor must give, without a warning, why the table's gap is not published first. If it is "", any finding will do.
	slow string
}

const (
	debeziumsOwn = `ALTER TABLE outboxevent DROP "timestamp", DROP tracingspancontext, ALTER payload TYPE jsonb USING payload::jsonb;`
	identity     = " bigint GENERATED ALWAYS AS IDENTITY"
)

var variants = []advised{
	{name: "debezium", file: "debezium-quarkus", table: "outboxevent", change: debeziumsOwn},
	{
		name: "counter alone", file: "debezium-quarkus", table: "outboxevent", slow: "no column is mapped as created_at",
		change: debeziumsOwn + "ALTER TABLE outboxevent ADD seq" + identity + " UNIQUE",
	},
	{
		name: "clock alone", file: "article-outbox", table: "outbox", slow: "no counter numbers the rows",
		change: "ALTER TABLE outbox ALTER created_at SET DEFAULT clock_timestamp(); CREATE INDEX ON outbox (created_at)",
	},
	{
		name: "partial index", file: "article-outbox", table: "outbox", slow: "no index of all rows begins with seq",
		change: "ALTER TABLE outbox ADD seq" + identity + "; CREATE INDEX ON outbox (seq) WHERE published_at IS NULL",
	},
}

// TestGapIsPublishedFirstAfterTheFixOfDoctor changes each table while its bridge runs, and after it has grown beyond 16 MiB.
func TestGapIsPublishedFirstAfterTheFixOfDoctor(t *testing.T) {
	all := slices.Clone(variants)
	for _, sh := range slices.Concat(shapes, unlisted) {
		if sh.finished != deleted {
			all = append(all, advised{name: sh.file, file: sh.file, table: sh.table})
		}
	}

	for _, a := range all {
		t.Run(a.name, func(t *testing.T) {
			if a.name != "article-outbox" && a.name != "debezium" {
				testkit.Long(t)
			}
			t.Parallel()
			s := newSystem(t, a.file)
			testkit.Exec(t, s.url, a.change)
			s.inflate(a.table)
			s.draftSlot(a.table)
			table := s.configuredTable()
			if _, err := table.Order(); err != nil { // a first start refuses rows without an order
				s.env["TIDEGATE_SLOT_SNAPSHOT"] = "skip"
				s.skipped = rowsInFile
			}
			insert := s.insertAt(table, "now()")
			bridge := s.runVerifying()
			s.awaitAllRows()

			f := s.allows()
			if a.slow != "" && (f.Level != "ok" || !strings.HasSuffix(f.Seen, a.slow)) {
				t.Errorf("doctor says: %+v", f)
			}
			restart := s.cure(f)
			testkit.Exec(t, s.url, insert) // this row has the new columns, and is published with the former mapping
			s.awaitAllRows()
			if restart {
				s.stop(bridge)
				bridge = s.runVerifying()
			}

			s.wantGapFirst(bridge, insert)
		})
	}
}

func TestGapIsPublishedFirstIfTheClockOrdersATableWithACounter(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "article-outbox")
	testkit.Exec(t, s.url, "ALTER TABLE outbox ALTER created_at SET DEFAULT clock_timestamp(), ADD seq"+identity+" UNIQUE; CREATE INDEX ON outbox (created_at)")
	s.draftSlot("outbox")
	s.setOutboxKey("order_by: created_at")
	if f := s.allows(); len(f.Fix) > 0 {
		t.Errorf("doctor says: %+v", f)
	}
	s.wantGapFirst(s.runVerifying(), s.insertAt(s.configuredTable(), "now()"))
}

func TestRowsFromBeforeTheFixOfDoctorKeepTheirOrder(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "debezium-quarkus")
	testkit.Exec(t, s.url, debeziumsOwn)
	s.draftSlot("outboxevent")
	insert := s.insertInto(s.configuredTable())
	testkit.Exec(t, s.url, insert+";"+insert)
	last := testkit.Value[string](t, s.url, insert)

	s.env["TIDEGATE_SLOT_SNAPSHOT"] = "skip" // otherwise doctor fails, because the rows have no order yet
	s.cure(s.allows())
	s.env["TIDEGATE_SLOT_SNAPSHOT"] = "publish"
	s.runVerifying()

	const rows = rowsInFile + 3
	if got := s.messages(rows)[last].Sequence; got != rows {
		t.Errorf("the last of %d rows is message %d", rows, got)
	}
}

// draftSlot prepares a slot's bridge that publishes the existing rows of a table too.
func (s *system) draftSlot(table string) {
	s.Helper()
	s.command("init", "--url", s.url, "--role", s.role.Name, "--nats-url", s.nats.URL(), "--source-kind", "wal", "--outbox", table, "-o", s.file)
	s.accept()
	s.env["TIDEGATE_SLOT_SNAPSHOT"] = "publish"
	s.grant()
}

// awaitAllRows waits until each pending row has a message. The test fails if one has two.
func (s *system) awaitAllRows() {
	s.Helper()
	t := s.configuredTable()
	s.messages(s.count(t.Quoted()+" AS t", t.Unpublished()) - s.skipped)
}

// wantGapFirst lets a bridge verify a row, drops its slot, and requires that the gap is published before the older rows are compared.
func (s *system) wantGapFirst(bridge *testkit.Process, insert string) {
	s.Helper()
	since := testkit.Value[time.Time](s, s.url, "SELECT clock_timestamp()")
	testkit.Eventually(s, patience, func() bool {
		testkit.Exec(s, s.url, insert)
		return s.evidence(bridge).UpTo.After(since)
	}, "a round has found new rows")
	s.awaitAllRows()
	s.stop(bridge)

	testkit.Exec(s, s.url, insert+";"+insert)
	testkit.DropSlots(s, s.url)
	if out := s.command("recover", "--yes"); !strings.Contains(out, "not compared yet") || strings.Contains(out, "before new events flow") {
		s.Errorf("all rows are compared first:\n%s", out)
	}
	s.awaitAllRows()
}
