package unsent_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func (s *scene) counter() *unsent.Counter {
	return &unsent.Counter{Source: s.source, Timeout: testkit.Patience(timeout), MayRecord: true}
}

// count returns the findings as table:reason:rows. A + stands for more rows, and a ? for an outdated number.
func (s *scene) count(c *unsent.Counter) (string, error) {
	found, err := c.Count(s.Context(), s.sql, s.conn)
	var all []string
	for _, u := range found {
		text := fmt.Sprintf("%s:%s:%d", strings.TrimPrefix(u.Table, "public."), u.Reason, u.Rows)
		if u.More {
			text += "+"
		}
		if u.Outdated {
			text += "?"
		}
		all = append(all, text)
	}
	return strings.Join(all, " "), err
}

// wantCount checks the findings of a new counter, which is never throttled.
func (s *scene) wantCount(want string) {
	s.Helper()
	if got, err := s.count(s.counter()); got != want || err != nil {
		s.Fatalf("counted %q (%v), want %q", got, err, want)
	}
}

func (s *scene) recordMissing(table string, rows outboxsql.MissingRows) {
	s.Helper()
	s.must(s.records().Under(slotlock.None).ChangeVerified(s.Context(), table, func(v records.Verified) records.Verified {
		v.Missing = rows
		return v
	}))
}

// park writes the entry of a parked row.
func (s *scene) park(table, id string) {
	s.Helper()
	row := parking.Row{Source: "app", Table: table, Key: id, ID: id, Name: id, State: parking.Parked}
	var m event.Message
	row.Fill(&m, func(key string) string { return "$KV." + publish.ParkedBucket + "." + key }, 1<<20)
	entry := &nats.Msg{Subject: m.Subject, Header: nats.Header{}, Data: m.Body}
	for _, h := range m.Headers {
		entry.Header.Set(h.Name, h.Value)
	}
	_, err := s.js.PublishMsg(s.Context(), entry)
	s.must(err)
}

func TestARowIsReportedUntilItIsStoredOrParkedItself(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.exec("INSERT INTO outbox (id, status) VALUES ('added', 'NEW'), ('failed', 'FAILED')")
	s.start(checkpointOf("other"))
	s.exec("UPDATE outbox SET status = 'NEW'; INSERT INTO outbox VALUES ('late'), ('parked'), ('twin')")
	s.recordMissing("public.outbox", outboxsql.MissingRows{IDs: []string{"late", "parked", "twin"}})
	s.wantCount("outbox:requeued:1 outbox:added_outbox:1 outbox:missing:3")

	s.store("late")
	s.park("public.outbox", "parked")
	s.park("public.other", "twin")
	s.exec("DELETE FROM outbox WHERE id = 'parked'")
	s.wantCount("outbox:requeued:1 outbox:added_outbox:1 outbox:missing:1")
	s.wantKept("after a count", s.boundary(), "added:added_outbox failed:requeued twin:missing")

	s.exec("DELETE FROM outbox WHERE id IN ('added', 'twin')")
	s.wantCount("outbox:requeued:1 outbox:deleted:2")
	s.store("failed")
	s.wantCount("outbox:deleted:2")
	s.wantKept("when all rows are stored", s.boundary(), "")

	losses := unsent.Losses{Source: s.source, SQL: s.sql, NATS: s.conn, Outbox: s.outbox}
	s.must(s.js.DeleteStream(t.Context(), "OUTBOX"))
	s.must(losses.Add(t.Context(), []string{"late", "gone"}, true))
	s.wantCount("outbox:deleted:3+")
}

func TestAFailedCountHidesNoFinding(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.start(nil)
	s.exec("INSERT INTO other VALUES ('a'); INSERT INTO outbox VALUES ('a'), ('b')")
	for _, table := range []string{"public.other", "public.outbox"} {
		s.recordMissing(table, outboxsql.MissingRows{IDs: []string{"a", "b"}})
	}

	s.exec("SET ROLE pg_monitor")
	s.wantCount("other:missing:0+ outbox:missing:0+")
	s.exec("RESET ROLE")

	c := s.counter()
	_, err := s.count(c)
	s.must(err)
	s.put(parking.VerifiedKey("app", "public.other"), "garbage")
	for range 2 {
		if got, err := s.count(c); got != "other:missing:1? other:deleted:1? outbox:missing:2" || err == nil {
			t.Errorf("with a damaged record: counted %q (%v)", got, err)
		}
	}
	if len(c.Uncounted) != 1 || len(c.Verified) != 2 || c.Verified[0].Reason != records.VerifyFailed {
		t.Errorf("the counter shows %q and %+v", c.Uncounted, c.Verified)
	}

	s.must(s.js.DeleteStream(t.Context(), "OUTBOX"))
	if got, _ := s.count(s.counter()); got != "outbox:missing:2?" {
		t.Errorf("without the stream: counted %q", got)
	}
	s.wantKept("without the stream", s.boundary(), "a:missing b:missing")
}

func TestRowsThatAreTooManyToBeReadStayInTheirRecords(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.start(nil)
	s.exec("INSERT INTO outbox VALUES ('stored')")
	s.store("stored")
	// Copies of one row need only one message.
	s.exec(fmt.Sprintf("INSERT INTO rest SELECT rest.* FROM rest, generate_series(1, %d); INSERT INTO outbox VALUES ('unread')", missing.MostKeys))
	ids := []string{"stored", "unread"}

	s.editBoundary(func(b *outboxsql.Boundary) { b.Unproven.IDs = ids })
	s.wantCount("")
	s.recordMissing("public.outbox", outboxsql.MissingRows{IDs: ids})
	if got, err := s.count(s.counter()); !strings.HasSuffix(got, "+") || err != nil {
		t.Errorf("counted %q (%v), want a lower bound", got, err)
	}
	if b := s.boundary(); !slices.Contains(b.Missing.IDs, "unread") || !slices.Contains(b.Unproven.IDs, "unread") {
		t.Errorf("the boundary is %+v", b)
	}
}

func TestALossSaysIfRowsWereNotWatched(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.start(nil)
	for _, c := range []struct {
		ids  string
		rows int
	}{
		{"VALUES ('1'), (repeat('long', 50))", 2},
		{"SELECT generate_series(1, 2001)", 2001},
	} {
		s.exec("TRUNCATE outbox; INSERT INTO outbox " + c.ids)
		s.editBoundary(func(b *outboxsql.Boundary) { b.AddedOutbox.XID = 1 << 30 })
		s.wantCount(fmt.Sprint("outbox:added_outbox:", c.rows))
		s.exec("DELETE FROM outbox WHERE id = '1'")
		s.wantCount(fmt.Sprint("outbox:added_outbox:", c.rows-1, " outbox:deleted:1+"))
		s.must(s.records().Under(slotlock.None).DismissLost(t.Context(), "public.outbox", 1))
	}
}

func TestEachAttachmentOfAPartitionIsExamined(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.attach("again")
	s.start(nil)
	s.wantCount("")

	s.attach("second")
	reason := rowstate.Attached
	if outboxsql.IgnoresAttach(s.sql) {
		reason = rowstate.PassedOver
	}

	s.exec("SET ROLE pg_monitor") // a role that cannot examine it must not vouch for it
	_, err := s.count(s.counter())
	s.must(err)
	s.exec("RESET ROLE")

	s.exec("ALTER TABLE outbox DETACH PARTITION again; ALTER TABLE outbox ATTACH PARTITION again FOR VALUES IN ('again')")
	s.wantCount("outbox:" + reason + ":2")
	s.store("again")
	s.wantCount("outbox:" + reason + ":1")
}

func TestARowIsNotCalledDeletedInDoubt(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	other := s.source.Outboxes[0]
	s.exec("ALTER TABLE other ALTER id TYPE bigint USING 0")
	table, err := other.Fitting(t.Context(), s.sql)
	s.must(err)
	present, err := table.KeyForm()
	s.must(err)
	moved, retyped := present, present
	moved.ID.Name, moved.ID.Number = "former", 99
	retyped.ID.Type = pgtype.UUIDOID

	for _, c := range []struct {
		name, sql string
		listedAs  outboxsql.KeyForm
		lost      int
	}{
		{"the row is deleted", "", present, 1},
		{"the id was another column", "", moved, 0},
		{"the id had another type", "", retyped, 0},
		{"the role may not read the table", "SET ROLE pg_monitor", present, 0},
		{"the table is missing", "RESET ROLE; ALTER TABLE other RENAME TO away", present, 0},
	} {
		s.exec(c.sql)
		s.must(s.records().Under(slotlock.None).ChangeVerified(t.Context(), "public.other", func(records.Verified) records.Verified {
			return records.Verified{Scope: records.VerifiedScope{Keys: c.listedAs}, Watched: records.Watched{IDs: []string{"1"}}}
		}))
		lost, err := unsent.ReadLosses(t.Context(), s.source, s.sql, s.conn, s.source.Outboxes, false)
		if lost["public.other"].Rows != c.lost || err != nil {
			t.Errorf("%s: the losses are %+v (%v), want %d", c.name, lost, err, c.lost)
		}
	}
}

func TestDeletedRowsAreLookedForInASharedStream(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.source.Outboxes[0].StreamName = "OUTBOX"
	for table, parked := range map[string]string{"public.other": "a", "public.outbox": "b"} {
		s.recordMissing(table, outboxsql.MissingRows{IDs: []string{"lost", parked}})
		s.park(table, parked)
	}
	lost, err := unsent.ReadLosses(t.Context(), s.source, s.sql, s.conn, s.source.Outboxes, false)
	if lost["public.other"].Rows != 1 || lost["public.outbox"].Rows != 1 || err != nil {
		t.Errorf("the losses are %+v (%v), want one row of each table", lost, err)
	}
}

func TestACountSettlesOnlyWhatItHasProven(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.start(nil)
	s.exec("INSERT INTO outbox VALUES ('late')")
	s.recordMissing("public.outbox", outboxsql.MissingRows{IDs: []string{"late"}})
	s.store("late")

	ids := parking.IDsKey("app", "public.outbox")
	s.put(ids, "garbage")
	if got, err := s.count(s.counter()); got != "outbox:missing:1?" || err == nil {
		t.Errorf("with a damaged id record: counted %q (%v)", got, err)
	}
	s.wantKept("with a damaged id record", s.boundary(), "late:missing")
	s.put(ids, `{"table":"public.outbox"}`)

	s.editBoundary(func(b *outboxsql.Boundary) { b.Of.Table++ })
	s.wantCount("")
	if b := s.boundary(); b.Missing.IsZero() {
		t.Errorf("the boundary is of another table, but was settled: %+v", b)
	}
	s.editBoundary(func(b *outboxsql.Boundary) { b.Of.Table-- })

	s.exec("DELETE FROM outbox")
	s.wantCount("")
	if b := s.boundary(); !b.Missing.IsZero() {
		t.Errorf("a row that was stored and then deleted is still listed: %+v", b)
	}
}
