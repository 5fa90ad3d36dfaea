package proof_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/operate/maintain"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// maintainer returns a maintainer for which the slot advances whenever it waits.
func (s *scene) maintainer() *maintain.Maintainer {
	m := &maintain.Maintainer{Source: s.source(), Timeout: testkit.Patience(timeout)}
	if s.kind == withSlot {
		m.Progress = func(string, int64) { s.passOver() }
	}
	return m
}

// wantMaintained runs maintain, and checks which rows are left.
func (s *scene) wantMaintained(left string) {
	s.Helper()
	_, err := s.maintainer().Run(s.Context())
	s.must(err)
	s.wantRows(left)
}

func (s *scene) wantRefused(m *maintain.Maintainer, doubt, left string) {
	s.Helper()
	if _, err := m.Run(s.Context()); err == nil {
		s.Errorf("maintain succeeds although %s", doubt)
	}
	s.wantRows(left)
}

func TestMaintainDeletesNothingWithoutProof(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("a b", old))
	s.runBridge()
	for doubt, edit := range map[string]func(*publish.Checkpoint){
		"a replay is unfinished":            func(cp *publish.Checkpoint) { cp.Phase = pipeline.PhaseReplay },
		"a loss was just accepted":          func(cp *publish.Checkpoint) { cp.AcceptedAt = time.Now().Add(-30 * time.Minute) },
		"a first copy is unfinished":        func(cp *publish.Checkpoint) { cp.Phase = pipeline.PhaseInitial },
		"the checkpoint is of another slot": func(cp *publish.Checkpoint) { cp.Identity.Slot = "other" },
		"the database is another":           func(cp *publish.Checkpoint) { cp.Identity.DatabaseOID++ },
		"the bridge publishes no table":     func(cp *publish.Checkpoint) { cp.Catalog = json.RawMessage("{}") },
		"the bucket lacks a parked row":     func(cp *publish.Checkpoint) { cp.Parked.Rows = 1 },
		"the stream keeps messages for longer than the table keeps rows": func(cp *publish.Checkpoint) {
			cp.Fingerprints = map[string]publish.Fingerprint{"OUTBOX": {MaxAge: time.Hour}}
		},
	} {
		undo := s.editCheckpoint(edit)
		s.wantRefused(s.maintainer(), doubt, "a b")
		undo()
	}

	behind := s.maintainer()
	behind.Progress = nil
	behind.Timeout = 0
	s.exec("CREATE TABLE unrelated ()")
	s.wantRefused(behind, "the bridge is behind", "a b")

	ahead := s.maintainer()
	ahead.Progress = func(string, int64) { s.advanceSlot() }
	s.wantRefused(ahead, "the slot is ahead of the checkpoint", "a b")
	s.passOver()

	s.must(s.records().Under(slotlock.None).RecordGap(t.Context(), &missing.Gap{Why: "the slot was lost or dropped", Since: time.Now()}))
	s.wantRefused(s.maintainer(), "a gap is open", "a b")
	gap, err := s.records().ReadGap(t.Context())
	s.must(err)
	s.must(s.records().Under(slotlock.None).CloseGap(t.Context(), gap))

	dry := s.maintainer()
	dry.DryRun = true
	if results, err := dry.Run(t.Context()); err != nil || results[0].Deleted != 2 {
		t.Errorf("a dry run does not count the two rows: %v", err)
	}
	s.wantRows("a b")
	s.wantMaintained("")
}

func TestMaintainKeepsEachRowThatASlotHasNotSent(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("done requeued failed first", old)+
		"UPDATE outbox SET status = CASE id WHEN 'failed' THEN 'FAILED' ELSE 'SENT' END WHERE id <> 'first'")
	s.runBridge()
	s.exec(insertSQL("sent", ripe) + insertSQL("young", unripe) + `INSERT INTO outbox (id, aggregate_type, aggregate_id, payload, created_at) VALUES
		('parked', 'order', 'p', repeat('x', 3000), ` + old + `), ('waiting', 'order', 'p', '', ` + old + `),
		('foreign', 'cart', 'a', '', ` + old + `)`)
	s.runBridge()
	s.wantStored("first sent young")
	s.exec("UPDATE outbox SET status = 'NEW' WHERE id = 'requeued'")
	s.insert("lost", old)
	s.passOver()

	// This row is committed after the proof, when maintain has deleted its first page.
	open := testkit.Connect(t, s.url)
	_, err := open.Exec(t.Context(), "BEGIN;"+insertSQL("late", old))
	s.must(err)
	m := s.maintainer()
	m.Progress = func(_ string, deleted int64) {
		if deleted == 0 {
			s.passOver()
			return
		}
		_, err := open.Exec(t.Context(), "COMMIT")
		s.must(err)
	}
	_, err = m.Run(t.Context())
	s.must(err)
	const kept = "requeued failed young parked waiting foreign lost late"
	s.wantRows(kept)

	// From now on only the record of verification shows which rows the slot has passed over.
	s.wantMissing(s.verify(), "lost late")
	s.expire()
	s.wantMaintained(kept)
}

func TestMaintainKeepsARequeuedRowAmongTooManyToList(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("done requeued"+strings.Repeat(" more", 2100), old)+"UPDATE outbox SET status = 'SENT'")
	s.runBridge()
	s.exec("DELETE FROM outbox WHERE id = 'more'; UPDATE outbox SET status = 'NEW' WHERE id = 'requeued'")
	s.wantMaintained("requeued")
}

func TestMaintainTrustsABoundaryOnlyForItsTableAndFilter(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("order cart", old)+"UPDATE outbox SET aggregate_type = id")
	s.runBridge()
	s.wantStored("order")
	s.outboxes = strings.Replace(s.outboxes, "[order]", "[order, cart]", 1)
	s.wantMaintained("cart") // before a bridge has seen the new filter

	s.runBridge()
	s.countUnsent()
	s.wantMaintained("cart")
	s.recover(flags{})
	s.wantStored("cart")
	s.wantMaintained("")

	s.exec("INSERT INTO outbox (id, aggregate_type, created_at) VALUES ('user', 'user', " + old + ")")
	s.passOver()
	s.expire()
	s.outboxes = strings.Replace(s.outboxes, "cart]", "cart, user]", 1)
	s.wantMaintained("user")

	s.outboxes = strings.Replace(s.outboxes, "cart, user]", "cart]", 1)
	s.exec("DROP TABLE outbox;" + plainTable + insertSQL("other", old))
	s.wantMaintained("other")
}

func TestMaintainKeepsTheOldRowsOfAnAddedOutbox(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+"CREATE TABLE earlier (LIKE outbox INCLUDING ALL);"+insertSQL("before", old))
	added := s.outboxes
	s.outboxes = fmt.Sprintf(outboxOf, "earlier")
	s.runBridge()
	s.outboxes += ", " + added
	s.snapshot = `""` // so the start does not copy the rows
	s.exec("ALTER PUBLICATION tidegate ADD TABLE outbox")
	s.wantRefused(s.maintainer(), "the bridge does not know the outbox", "before")

	s.insert("after", old)
	s.runBridge()
	s.wantStored("after")
	if takeover, err := s.records().Takeover(t.Context(), s.source().Outboxes[1]); err != nil || !takeover.Recorded {
		t.Errorf("nothing records which rows another relay has published: %v", err)
	}
	s.countUnsent()
	s.wantMaintained("before")
	s.expire()
	s.recover(flags{})
	s.wantStored("before")
	s.wantMaintained("")
}

func TestMaintainKeepsTheRowsOfAnAttachedPartition(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, partitionedTable+"CREATE TABLE rest PARTITION OF outbox DEFAULT;"+insertSQL("sent", old))
	s.runBridge()
	s.expire()
	s.exec("CREATE TABLE part (LIKE outbox INCLUDING ALL); INSERT INTO part (id, created_at) VALUES ('attached', '2020-01-01 12:00Z')")
	s.exec("ALTER TABLE outbox ATTACH PARTITION part FOR VALUES FROM ('2020-01-01Z') TO ('2021-01-01Z')")
	s.wantRefused(s.maintainer(), "a partition was attached with rows", "attached")

	oid := testkit.Value[uint32](t, s.url, "SELECT 'part'::regclass::oid")
	token := testkit.Value[string](t, s.url, "SELECT format('tidegate: published (%s)', xmin) FROM pg_inherits WHERE inhrelid = $1", oid)
	list := func(part outboxsql.Attached) *maintain.Maintainer {
		m := s.maintainer()
		s.must(s.records().Under(slotlock.None).ChangeBoundary(t.Context(), m.Source.Outboxes[0], func(b outboxsql.Boundary) outboxsql.Boundary {
			b.Parts = map[uint32]outboxsql.Attached{oid: part}
			return b
		}))
		return m
	}
	s.wantRefused(list(outboxsql.Attached{Token: token, Early: true}), "it was not examined", "attached")
	s.wantRefused(list(outboxsql.Attached{Token: token, StaleUntil: 1}), "the walsender may ignore it", "attached")
	list(outboxsql.Attached{Token: token})
	s.wantMaintained("")
}

func TestMaintainDeletesOnlyOldRowsThatPollingHasMarked(t *testing.T) {
	t.Parallel()
	setup := partitionedTable + "CREATE TABLE rest PARTITION OF outbox DEFAULT;"
	for _, year := range []int{2019, 2020, 2021, 2022} {
		setup += fmt.Sprintf("CREATE TABLE of_%d PARTITION OF outbox FOR VALUES FROM ('%[1]d-01-01Z') TO ('%d-01-01Z');", year, year+1)
	}
	s := newScene(t, polling, setup+`CREATE TABLE recent PARTITION OF outbox FOR VALUES FROM (now() - interval '65 min') TO ('2200-01-01Z');`+insertSQL("polled", old))
	s.runBridge()
	s.exec(`INSERT INTO outbox (id, status, aggregate_type, created_at) VALUES
		('dropped', 'SENT', 'order', '2019-06-01'), ('pending', 'NEW', 'order', '2020-06-01'), ('failed', 'FAILED', 'order', '2021-06-01'),
		('foreign', 'SENT', 'cart', '2022-06-01'), ('young', 'SENT', 'order', ` + unripe + `), ('ripe', 'SENT', 'order', ` + ripe + `),
		('deleted', 'SENT', 'order', '2001-01-01'), ('pending2', 'NEW', 'order', '2001-01-01'), ('failed2', 'FAILED', 'order', '2001-01-01'),
		('foreign2', 'SENT', 'cart', '2001-01-01'), (NULL, 'SENT', 'order', '2001-01-01'), ('young2', 'SENT', 'order', '2300-01-01')`)
	s.wantMaintained("pending failed foreign young pending2 failed2 foreign2 null young2")
}

// Verification is off, so only the proof of the slot and the bucket keep these rows.
func TestMaintainKeepsUnsentRowsWithoutVerification(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("sent", old))
	s.runBridge()
	s.insert("waiting", old)
	s.putParked(parking.Row{ID: "waiting", State: parking.Waiting})
	open := testkit.Connect(t, s.url)
	_, err := open.Exec(t.Context(), "BEGIN;"+insertSQL("late", old))
	s.must(err)
	s.exec("SELECT pg_current_xact_id()") // a later transaction has ended

	m := s.maintainer()
	m.Source.Config.Slot.VerifyInterval = 0
	m.Progress = func(string, int64) {
		s.passOver()
		_, err := open.Exec(t.Context(), "COMMIT")
		s.must(err)
	}
	_, err = m.Run(t.Context())
	s.must(err)
	s.wantRows("waiting late")
}

func TestMaintainKeepsARowThatIsRequeuedWhileItSearchesTheStream(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, partitionedTable+`CREATE TABLE rest PARTITION OF outbox DEFAULT;
		CREATE TABLE of_2020 PARTITION OF outbox FOR VALUES FROM ('2020-01-01Z') TO ('2021-01-01Z');`+
		insertSQL("meanwhile", "'2020-06-01'")+insertSQL("before", old)+"UPDATE outbox SET status = 'SENT'")
	s.runBridge()
	s.exec("UPDATE outbox SET status = 'NEW' WHERE id = 'before'")
	s.beforeStreamInfo(sync.OnceFunc(func() { s.exec("UPDATE outbox SET status = 'NEW' WHERE id = 'meanwhile'") }))
	m := s.maintainer()
	m.Source.Config.Slot.VerifyInterval = 0 // so that nothing else reads the stream
	_, err := m.Run(t.Context())
	s.must(err)
	s.wantRows("before meanwhile")
}

func TestMaintainDeletesARowThatWasDismissedSinceTheLastVerification(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.runBridge()
	s.insert("dismissed", old)
	s.must(s.records().Under(slotlock.None).RecordDismissal(t.Context(), testkit.Value[time.Time](t, s.url, "SELECT now()"), nil))
	s.wantMaintained("")
}

// Releases before 0.4.0 have stored no boundary.
func TestADerivedBoundaryProvesNoMoreThanTheOldRecords(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("failed", old)+"UPDATE outbox SET status = 'FAILED'")
	s.runBridge()
	s.exec("UPDATE outbox SET status = 'NEW';" + insertSQL("later", old))
	recorder := unsent.Recorder{Source: s.source(), NATS: s.conn, SQL: testkit.Connect(t, s.url), Checkpoint: &publish.Checkpoint{}}
	outbox := recorder.Source.Outboxes[0]
	table, err := outbox.Fitting(t.Context(), recorder.SQL)
	s.must(err)
	b, err := recorder.Derive(t.Context(), outbox, table, outboxsql.Boundary{})
	s.must(err)
	if !slices.Contains(b.Unproven.IDs, "later") {
		t.Errorf("the filter may have changed, and only the rows %+v are unproven", b.Unproven)
	}
	if !slices.Contains(b.Withheld.IDs, "failed") {
		t.Errorf("a row had failed at the takeover, and only the rows %+v were withheld", b.Withheld)
	}
}

func TestMaintainKeepsRowsThatAreTooManyToLookFor(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+"DROP INDEX outbox_seq_idx; ALTER TABLE outbox SET (autovacuum_enabled = off)")
	s.runBridge()
	wantKept := func(rows int64) {
		t.Helper()
		m := s.maintainer()
		m.Source.Config.Retention.Batch = 2 * missing.MostKeys
		results, err := m.Run(t.Context())
		s.must(err)
		if r := results[0]; r.Deleted != 0 || len(r.KeptRows) != 1 || r.KeptRows[0].Rows != rows {
			t.Fatalf("deleted %d rows and kept %+v, want %d kept", r.Deleted, r.KeptRows, rows)
		}
	}
	const insert = "INSERT INTO outbox (id, created_at) SELECT %s, " + old + " FROM generate_series(1, %d) AS n;"

	// The rows that are read share an id, so that it is not their list that is too long.
	s.exec(fmt.Sprintf(insert, "'read'", missing.MostKeys) + insertSQL("unread", old))
	wantKept(missing.MostKeys + 1)
	s.outboxes = strings.Replace(s.outboxes, "[order]", "[order, cart]", 1) // no boundary applies any more
	wantKept(missing.MostKeys + 1)

	const tooManyToList = 10_001
	s.exec("TRUNCATE outbox;" + fmt.Sprintf(insert, "n", tooManyToList))
	wantKept(tooManyToList)
}

func TestMaintainJudgesEachOutboxAndPartitionByItself(t *testing.T) {
	t.Parallel()
	setup := partitionedTable + "CREATE TABLE other " + columns + "; CREATE TABLE recent PARTITION OF outbox FOR VALUES FROM ('2024-01-01Z') TO ('2200-01-01Z');"
	for year := 2019; year <= 2022; year++ {
		setup += fmt.Sprintf("CREATE TABLE of_%d PARTITION OF outbox FOR VALUES FROM ('%[1]d-01-01Z') TO ('%d-01-01Z');", year, year+1)
	}
	s := newScene(t, withSlot, setup)
	s.outboxes = fmt.Sprintf(outboxOf, "other") + ", " + s.outboxes
	s.runBridge()
	s.exec("INSERT INTO outbox (id, created_at) VALUES ('a/b', '2019-06-01'), ('twin', '2020-06-01'), ('waiting', '2021-06-01')")
	s.exec("INSERT INTO other (id, created_at) VALUES ('unproven', " + old + ")")
	s.putParked(parking.Row{ID: "encoded", Key: string(event.AppendKey(nil, []byte("a/b"), 1)), State: parking.Parked})
	s.putParked(parking.Row{ID: "waiting", State: parking.Waiting})
	s.putParked(parking.Row{ID: "twin", Table: "public.other", State: parking.Parked})
	_, err := s.js.Publish(t.Context(), "$KV."+publish.ParkedBucket+"."+parking.BoundaryKey("app", "public.other"), []byte("garbage"))
	s.must(err)

	// This row is written and parked after the first proof.
	parkLate := sync.OnceFunc(func() {
		s.exec(insertSQL("late", "'2022-06-01'"))
		s.putParked(parking.Row{ID: "late", State: parking.Parked})
	})
	m := s.maintainer()
	m.Source.Config.Slot.VerifyInterval = 0
	m.Progress = func(task string, _ int64) {
		if strings.HasPrefix(task, "dropping") {
			parkLate()
		}
		s.passOver()
	}
	if results, err := m.Run(t.Context()); err == nil || results[0].Deleted > 0 {
		t.Fatalf("with a damaged boundary: %+v, %v", results[0], err)
	}
	s.wantRows("a/b waiting late")

	s.exec("DELETE FROM outbox WHERE id = 'late';" + insertSQL("long", "'2022-06-01'"))
	s.putEntry(parking.Row{Source: "app", Table: "public.outbox", Name: "long", ID: "lo", State: parking.Parked})
	s.wantRefused(m, "the id of a parked row is too long to be recorded", "a/b waiting long")
}
