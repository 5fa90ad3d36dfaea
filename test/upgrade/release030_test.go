package upgrade_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// These tests open what release 0.3.0 has added to format 3. record030_test.go writes the fixtures. The SQL, the configurations and the
// transaction ids in this file belong to them, and must not change without them.

// record is a key of a bucket that holds a JSON object. The names are spelled out, so that a test fails if the program renames one.
type record struct{ bucket, key string }

var (
	checkpointRecord = record{"tidegate", source}
	gapRecord        = record{"tidegate_parked", "answer." + source + ".gap"}
	contestRecord    = record{"tidegate_parked", "answer." + source + ".contest"}
	pollOwnerRecord  = record{"tidegate_parked", "poll." + source + ".owner"}
)

// entry returns the last message of a record, whose key may have wildcards.
func (s *system) entry(r record) *jetstream.RawStreamMsg {
	s.Helper()
	m, err := s.stream("KV_"+r.bucket).GetLastMsgForSubject(s.Context(), "$KV."+r.bucket+"."+r.key)
	must(s, err)
	return m
}

func (s *system) read(r record, into any) {
	s.Helper()
	must(s, json.Unmarshal(s.entry(r).Data, into))
}

// setField replaces one field of a record. The others stay as the release wrote them.
func (s *system) setField(r record, name string, value any) {
	s.Helper()
	var fields map[string]json.RawMessage
	s.read(r, &fields)
	if fields[name] == nil {
		s.Fatalf("key %s has no field %s", r.key, name)
	}
	var err error
	fields[name], err = json.Marshal(value)
	must(s, err)
	text, err := json.Marshal(fields)
	must(s, err)
	_, err = s.js.Publish(s.Context(), s.entry(r).Subject, text)
	must(s, err)
}

// longAgo is in the past on every clock. A bridge does not wait for an owner that was last seen then.
var longAgo = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// setOwnerSeen changes when the owner has last renewed its record.
func (s *system) setOwnerSeen(kind string, at time.Time) {
	s.Helper()
	if kind == "poll" {
		s.setField(pollOwnerRecord, "at", at)
	} else {
		s.setField(checkpointRecord, "written_at", at)
	}
}

// checkEnd requires an exit code of a process, and texts in its output. It ignores how much white space separates words.
func (s *system) checkEnd(p *testkit.Process, code int, texts ...string) {
	s.Helper()
	got := p.Wait(s, timeout)
	out := strings.Join(strings.Fields(p.Log()), " ") + " "
	if got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		s.Fatalf("exit code %d, want %d and %q:\n%s", got, code, texts, p.Log())
	}
}

const serialPublication = "CREATE PUBLICATION tidegate FOR TABLE serial_outbox WITH (publish = 'insert', publish_via_partition_root)"

// insertSerialRow writes a row whose created_at lies an interval back.
func (s *system) insertSerialRow(eventType, age string) {
	s.Helper()
	s.exec(`INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, payload, created_at)
		VALUES ('order', '1', $1, '{}', now() - $2::text::interval)`, eventType, age)
}

// eventTypes returns the event types of an aggregate's messages, in the order of the stream.
func (s *system) eventTypes(aggregate string) string {
	s.Helper()
	var all []string
	st := s.stream(stream)
	for _, m := range s.messages() {
		if m.AggregateID == aggregate {
			stored, err := st.GetMsg(s.Context(), m.Sequence)
			must(s, err)
			all = append(all, stored.Header.Get("Tidegate-Event-Type"))
		}
	}
	return strings.Join(all, " ")
}

func (s *system) awaitEventTypes(aggregate, want string) {
	s.Helper()
	testkit.Eventually(s, timeout, func() bool { return len(strings.Fields(s.eventTypes(aggregate))) >= len(strings.Fields(want)) }, "the stream has %q", want)
	if got := s.eventTypes(aggregate); got != want {
		s.Fatalf("aggregate %s has the events %q, want %q", aggregate, got, want)
	}
}

// gapStages lists the event types of the rows in the fixture of a gap. The rows of a stage were written just after its transaction id, and
// the records were written about gapSlack ids later. So a restored row is on the same side of the gap's bounds and of the horizon, even if
// autovacuum takes some ids.
var gapStages = []struct {
	xid  int
	rows []string
}{
	{2000, []string{"before"}},
	{4000, []string{"skipped", "skipped_backdated"}},
	{6000, []string{"after"}},
}

const (
	gapSlack = 500
	// gapStreamHolds is the stream's max_msgs.
	gapStreamHolds = 10
)

// advanceTo uses up the transaction ids below one.
func (s *system) advanceTo(xid int) {
	s.Helper()
	s.exec(fmt.Sprintf("DO $$ BEGIN WHILE pg_current_xact_id()::text::bigint < %d LOOP COMMIT; END LOOP; END $$", xid))
}

// restoreGap restores the fixture of a gap, and lets all messages expire. Then only transaction ids show which rows were published.
func restoreGap(t *testing.T) *system {
	t.Helper()
	s := newSystem(t, "wal", fixtureConfig)
	s.exec(serialTable)
	f := s.restoreStreams("gap")
	for _, stage := range gapStages {
		s.advanceTo(stage.xid)
		s.exec("INSERT INTO serial_outbox SELECT * FROM json_populate_recordset(NULL::serial_outbox, $1::text::json) WHERE event_type = ANY ($2)",
			string(f.Rows["serial_outbox"]), stage.rows)
		s.advanceTo(stage.xid + 2*gapSlack)
	}
	s.exec("SELECT setval('serial_outbox_id_seq', max(id)) FROM serial_outbox")
	s.replaceSlot(f, serialPublication)
	s.setOwnerSeen("wal", longAgo)
	for range gapStreamHolds {
		_, err := s.js.Publish(t.Context(), "outbox.other", nil)
		must(t, err)
	}
	s.awaitDuplicateWindow()
	return s
}

// The publication has left two rows out, and one of them is dated three days back. The release has accepted that, and has published a later row.
func TestGapOfRelease030IsClosed(t *testing.T) {
	t.Parallel()
	today := testkit.Binary(t)
	recoverRows := func(s *system, want string) {
		s.Helper()
		s.command(today, "recover", "--yes")
		s.awaitEventTypes("1", want)
		if left := s.entry(gapRecord).Data; len(left) > 0 {
			s.Errorf("the gap is still open: %s", left)
		}
	}
	t.Run("with the slot", func(t *testing.T) {
		t.Parallel()
		s := restoreGap(t)
		var gap struct {
			Why   string
			Since time.Time
		}
		s.read(gapRecord, &gap)
		s.checkEnd(s.start(today, "recover"), 3, gap.Why, gap.Since.UTC().Format(time.RFC3339))
		recoverRows(s, "skipped skipped_backdated")
	})
	// Without the checkpoint's horizon, the rows would be estimated from created_at, and the backdated ones left out. The row "after" is
	// published again, because it lies between the two incidents.
	t.Run("after the loss of the slot", func(t *testing.T) {
		t.Parallel()
		s := restoreGap(t)
		testkit.DropSlots(t, s.url)
		s.insertSerialRow("lost_backdated", "3 days")
		recoverRows(s, "skipped skipped_backdated after lost_backdated")
	})
}

// server holds the fields of an owner's record that identify a running server, and its address.
type server struct {
	Started  time.Time `json:"started"`
	OID      uint32    `json:"oid"`
	Timeline uint32    `json:"timeline,omitempty"`
	Address  string    `json:"address"`
}

func (s *system) owner(kind string) server {
	s.Helper()
	var r struct {
		server        // with polling
		Named  server `json:"server"`
	}
	if kind == "poll" {
		s.read(pollOwnerRecord, &r)
		return r.server
	}
	s.read(checkpointRecord, &r)
	return r.Named
}

func (s *system) runningServer() server {
	s.Helper()
	return testkit.Value[server](s, s.url, `SELECT json_build_object('started', pg_postmaster_start_time(), 'oid', oid::bigint, 'timeline', 1)
		FROM pg_database WHERE datname = current_database()`)
}

// restoreOwner restores the fixture of an owner, and adds a row. The test's server is another one than that of the record.
func restoreOwner(t *testing.T, kind string) *system {
	t.Helper()
	s := newSystem(t, kind, fixtureConfig)
	s.tables = []audit.Table{serialOutbox}
	s.exec(serialTable)
	f := s.restoreStreams("owner-" + kind)
	s.restoreRows(f)
	s.exec("SELECT setval('serial_outbox_id_seq', max(id)) FROM serial_outbox")
	if kind == "wal" {
		s.replaceSlot(f, serialPublication)
	}
	s.insertSerialRow("later", "0")
	return s
}

// The release has published a row, and has refused the bridge of another server.
func TestOwnerOfRelease030IsRespected(t *testing.T) {
	t.Parallel()
	today := testkit.Binary(t)
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := restoreOwner(t, kind)
			recorded := s.owner(kind)

			// The test renews the record, as a running owner does.
			s.setOwnerSeen(kind, time.Now())
			refused := s.start(today, "accept", "--yes")
			testkit.Eventually(t, timeout, func() bool {
				s.setOwnerSeen(kind, time.Now())
				return !refused.Running()
			}, "the command ends")
			s.checkEnd(refused, 7, "is being published from", recorded.Address, recorded.Started.Format(time.RFC3339))

			s.setOwnerSeen(kind, longAgo)
			s.start(today, "run").WaitReady(t, timeout)
			s.awaitAll("stream", s.messages)
			here := s.runningServer()
			testkit.Eventually(t, timeout, func() bool {
				now := s.owner(kind)
				return now.Started.Equal(here.Started) && now.OID == here.OID
			}, "the record names the new server")
		})
	}
	t.Run("refused copy", func(t *testing.T) {
		t.Parallel()
		s := restoreOwner(t, "wal")
		s.setOwnerSeen("wal", longAgo)
		s.setField(contestRecord, "rival", s.runningServer())
		s.checkEnd(s.start(today, "run"), 7, "so this is a copy", s.owner("wal").Address)
		s.awaitEventTypes("1", "first")
	})
}

const (
	dueTable  = serialTable + "; ALTER TABLE serial_outbox ADD due_at timestamptz"
	dueConfig = "outboxes: [{table: public.serial_outbox, due: due_at, order_by: [due_at, id]}]\n"
)

// The release has published rows in the order of their due times, and has left one that is not due. It has parked a row with one waiting behind
// it, and was killed before it marked a stored batch of rows with and without a time.
func TestDueRowsOfRelease030Continue(t *testing.T) {
	t.Parallel()
	today, s := testkit.Binary(t), newSystem(t, "poll", dueConfig)
	s.exec(dueTable)
	f := s.restoreStreams("due")
	s.restoreRows(f)
	s.exec("SELECT setval('serial_outbox_id_seq', max(id)) FROM serial_outbox")
	s.setOwnerSeen("poll", longAgo)
	s.checkShown(today, f)
	wantSameMapping := s.watchMapping(pollMappingRecord)

	// Only the notes show that the unmarked rows are stored. A new row goes before one of them, and that one has another time.
	s.exec("UPDATE serial_outbox SET due_at = due_at + '1 day' WHERE event_type = 'unmarked_dated'")
	s.exec("INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'interrupted', 'next', '{}')")
	s.awaitDuplicateWindow()
	s.start(today, "run").WaitReady(t, timeout)
	awaitPending := func(want string) {
		const pending = "SELECT coalesce(string_agg(event_type, ' ' ORDER BY id), '') FROM serial_outbox WHERE published_at IS NULL"
		testkit.Eventually(t, timeout, func() bool { return testkit.Value[string](t, s.url, pending) == want }, "the pending rows are %q", want)
	}
	awaitPending("future large waiting")
	s.awaitEventTypes("interrupted", "unmarked unmarked_dated next")

	s.command(today, "parked", "retry", "--aggregate", "order/"+retried, "--timeout=1m")
	awaitPending("future")
	s.awaitEventTypes(retried, "undated early late large waiting")
	s.checkEnd(s.start(today, "verify", "--all"), 0, "not due 1 ")

	s.exec("UPDATE serial_outbox SET due_at = now() WHERE event_type = 'future'")
	awaitPending("")
	s.awaitEventTypes(retried, "undated early late large waiting future")
	wantSameMapping()
}

// watchMapping returns a check that no write has changed a mapping record, even for a moment, except in the field that describes the mark's column.
func (s *system) watchMapping(r record) (check func()) {
	s.Helper()
	withoutMark := func(data []byte) (fields map[string]any) {
		must(s, json.Unmarshal(data, &fields))
		delete(fields, "mark")
		return fields
	}
	stored := s.entry(r)
	writes, err := s.js.Conn().SubscribeSync(stored.Subject)
	must(s, err)
	must(s, s.js.Conn().Flush())

	return func() {
		s.Helper()
		must(s, s.js.Conn().Flush())
		for write, err := writes.NextMsg(0); err == nil; write, err = writes.NextMsg(0) {
			if !reflect.DeepEqual(withoutMark(write.Data), withoutMark(stored.Data)) {
				s.Errorf("the mapping %s was replaced by %s", stored.Data, write.Data)
			}
		}
		if now := s.entry(r); now.Subject != stored.Subject || !reflect.DeepEqual(withoutMark(now.Data), withoutMark(stored.Data)) {
			s.Errorf("the mapping %s is now %s in %s", stored.Data, now.Data, now.Subject)
		}
	}
}

const (
	aliasTable        = "CREATE TABLE piers (tenant_id text, id int, owner_name text, PRIMARY KEY (tenant_id, id))"
	aliasPublications = `CREATE PUBLICATION tidegate WITH (publish = 'insert', publish_via_partition_root);
		CREATE PUBLICATION tidegate_tables FOR TABLE piers WITH (publish_via_partition_root)`
	aliasConfig = `
slot: {snapshot: publish}
tables:
  - table: public.piers
    columns: [{tenant: tenant_id}, {owner: owner_name}]
    subject: "table.piers.{column:tenant_id}.{event_type}.{aggregate_id}"
`
)

// The release has copied a table with two columns under other names, one of them in the key and the subject. It has parked a change. The
// names are part of that change, and of the table's digests in the checkpoint. A program that computes other digests copies the table again.
func TestColumnNamesOfRelease030Continue(t *testing.T) {
	t.Parallel()
	today := testkit.Binary(t)
	for name, c := range map[string]struct {
		owner  string // the published name of owner_name
		copies int
	}{"same names": {"owner", 1}, "another name": {"keeper", 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, "wal", strings.Replace(aliasConfig, "{owner:", "{"+c.owner+":", 1))
			s.exec(aliasTable)
			f := s.restoreStreams("alias")
			s.restoreRows(f)
			s.replaceSlot(f, aliasPublications)
			s.setOwnerSeen("wal", longAgo)
			s.checkShown(today, f)

			s.exec("UPDATE piers SET owner_name = 'Dana' WHERE id = 1")
			bridge := s.start(today, "run")
			bridge.WaitLog(t, timeout, `"msg":"streaming"`)
			s.command(today, "parked", "retry", s.listed(today, "parked")[0].ref(), "--timeout=1m")
			changes := mirror.NewStream(s.js, stream)
			read := func() []*mirror.Message { return changes.Of(t, "public.piers") }
			rows := "SELECT ARRAY[tenant_id, id::text]::text AS key, tenant_id AS tenant, owner_name AS " + c.owner + " FROM piers"
			mirror.Await(t, timeout, "piers", mirror.Select(t, s.url, rows), read, nil)
			s.checkCopies(bridge, "public.piers", read, c.copies)
			for _, m := range read() {
				isRow := m.Action != "snapshot_begin" && m.Action != "snapshot_end"
				if isRow && !strings.HasPrefix(m.Subject, fmt.Sprint("table.piers.", m.Properties["tenant"], ".")) {
					t.Errorf("the subject %s lacks the tenant of %s", m.Subject, m.Body)
				}
			}
		})
	}
}

// checkCopies waits for a number of copies of a table, including that of its fixture, and stops the bridge. The test fails if there is another.
func (s *system) checkCopies(bridge *testkit.Process, table string, read func() []*mirror.Message, copies int) {
	s.Helper()
	testkit.Eventually(s, timeout, func() bool { return len(mirror.Copies(read())) >= copies }, "%d copies are complete", copies)

	// A copy that the start has asked for is in the last checkpoint, as wanted or as running, or in the stream.
	env.Stop(s, bridge)
	var checkpoint struct {
		Tables struct {
			Tables map[string]struct {
				Wanted string
				Copy   struct{ Run map[string]any }
			}
		}
	}
	s.read(checkpointRecord, &checkpoint)
	begun := 0
	for _, m := range read() {
		if m.Action == "snapshot_begin" {
			begun++
		}
	}
	saved := checkpoint.Tables.Tables[table]
	another := saved.Wanted != "" || saved.Copy.Run != nil
	if begun != copies || copies == 1 && another {
		s.Errorf("%d copies have begun, want %d; the checkpoint has %+v", begun, copies, saved)
	}
}
