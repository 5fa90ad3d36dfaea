package upgrade_test

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// These tests open what release 0.4.0 has added to format 3. record040_test.go writes the fixtures. The SQL, the configurations and the
// transaction id in this file belong to them, and must not change without them.

// boundaryOutboxes lists an outbox for each way in which a boundary describes rows. The aggregate id of a row is the name of its outbox.
var boundaryOutboxes = []string{
	"listed",  // a few rows were not pending at the takeover
	"bounded", // too many to list were not pending
	"widened", // its filter has selected more rows since a restart
	"parted",  // one partition was attached before the first start, and one later
	"added",   // it has joined the running source
}

const (
	boundaryConfig = `
slot: {snapshot: publish}
outboxes:
  - {table: public.listed, order_by: id, published: {column: status, pending: [null, NEW], done: SENT}}
  - {table: public.bounded, order_by: id, published: {column: status, pending: NEW, done: SENT}}
  - {table: public.widened, order_by: id, only: {status: [NEW, OTHER]}}
  - {table: public.parted, order_by: id}
  - {table: public.added, order_by: id}
`
	attachEarly = "ALTER TABLE parted ATTACH PARTITION early FOR VALUES FROM (0) TO (100)"
	attachLate  = "ALTER TABLE parted ATTACH PARTITION late FOR VALUES FROM (100) TO (200)"
	// takeoverXID is just below the transaction id of the first start.
	takeoverXID = 2000
	// catalogIDs selects the ids that a boundary contains, in its spelling. Each server assigns its own.
	catalogIDs = `(SELECT 'database' AS name, format('"database":%s,', oid) AS id FROM pg_database WHERE datname = current_database()
		UNION SELECT relname, CASE WHEN relispartition THEN format('"%s":{"mark":"tidegate: published (%s)"', oid, i.xmin) ELSE format('"table":%s,', oid) END
		FROM pg_class LEFT JOIN pg_inherits i ON inhrelid = oid WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p'))`
)

func (s *system) createBoundaryOutboxes() {
	s.Helper()
	for _, name := range boundaryOutboxes {
		sql := fmt.Sprintf(`CREATE TABLE %s (id bigserial PRIMARY KEY, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT '%[1]s',
			event_type text, payload jsonb, status text DEFAULT 'NEW', created_at timestamptz NOT NULL DEFAULT '2020-01-01Z')`, name)
		if name == "parted" {
			sql += " PARTITION BY RANGE (id)"
		}
		s.exec(sql)
	}
	s.exec("CREATE TABLE early (LIKE parted INCLUDING ALL); CREATE TABLE late (LIKE parted INCLUDING ALL); CREATE VIEW catalog_ids AS " + catalogIDs)
}

// restoreBoundaries restores the fixture of boundaries, and lets all messages expire. Then only the boundaries show which rows were published.
func restoreBoundaries(t *testing.T) *system {
	t.Helper()
	s := newSystem(t, "wal", boundaryConfig)
	s.createBoundaryOutboxes()
	f := s.restoreStreams("boundaries")
	recordedIDs := f.Rows["catalog_ids"]
	delete(f.Rows, "catalog_ids")
	s.restoreRows(f)
	s.exec(attachEarly + ";" + attachLate)
	s.advanceTo(2 * takeoverXID)
	s.exec("UPDATE bounded SET status = status WHERE event_type = 'sent'") // it was written after the takeover
	s.replaceSlot(f, strings.Replace(serialPublication, "serial_outbox", strings.Join(boundaryOutboxes, ", "), 1))
	s.setOwnerSeen("wal", longAgo)

	ids := strings.NewReplacer(testkit.Value[[]string](t, s.url, `SELECT array_agg(each ORDER BY name, n)
		FROM json_populate_recordset(NULL::catalog_ids, $1::text::json) was JOIN catalog_ids now USING (name),
		unnest(ARRAY[was.id, now.id]) WITH ORDINALITY AS pair (each, n)`, string(recordedIDs))...)
	for _, saved := range f.Streams {
		for _, m := range saved.Messages {
			if strings.HasPrefix(m.Subject, "$KV.tidegate_parked.answer."+source+".boundary.") {
				_, err := s.js.Publish(t.Context(), m.Subject, []byte(ids.Replace(string(m.Data))))
				must(t, err)
			}
		}
	}
	for range s.stream(stream).CachedInfo().Config.MaxMsgs {
		_, err := s.js.Publish(t.Context(), "outbox.other", nil)
		must(t, err)
	}
	return s
}

// Each outbox has a row "unsent", which the release has not published, and a row "sent". A program that misreads a boundary deletes the
// first, or keeps or repeats the second.
func TestBoundariesOfRelease040AreRespected(t *testing.T) {
	t.Parallel()
	today, s := testkit.Binary(t), restoreBoundaries(t)
	s.exec("UPDATE listed SET status = NULL WHERE event_type = 'unsent'; UPDATE bounded SET status = 'NEW' WHERE event_type = 'unsent'")
	s.start(today, "run").WaitLog(t, timeout, `"msg":"streaming"`)
	s.env = map[string]string{"TIDEGATE_RETENTION_KEEP": "192h"}
	maintain := s.start(today, "maintain")
	s.checkEnd(maintain, 3, "public.late")
	for _, table := range boundaryOutboxes {
		if left := testkit.Column[string](t, s.url, "SELECT event_type FROM "+table); !slices.Equal(left, []string{"unsent"}) {
			t.Fatalf("%s has the rows %q, want only the unsent one:\n%s", table, left, maintain.Log())
		}
	}
	s.command(today, "recover", "--yes")
	for _, table := range []string{"listed", "bounded", "parted", "added"} {
		s.awaitEventTypes(table, "unsent")
	}
	s.awaitEventTypes("widened", "") // the boundary does not say whether it was published
	s.command(today, "recover", "--yes", "--all")
	for _, table := range boundaryOutboxes {
		s.awaitEventTypes(table, "unsent")
	}
}

const (
	dismissalTable  = serialTable + "; ALTER TABLE serial_outbox ADD status text, ALTER created_at TYPE timestamp"
	dismissalConfig = "outboxes: [{table: public.serial_outbox, order_by: id, time_zone: Asia/Tokyo, published: {column: status, pending: [null, NEW], done: SENT}}]\n"
)

// The release has polled a table with a time zone, in which NULL is pending. An operator has dismissed a row that is marked but has no message.
func TestDismissalOfRelease040IsRespected(t *testing.T) {
	t.Parallel()
	today, s := testkit.Binary(t), newSystem(t, "poll", dismissalConfig)
	s.exec(dismissalTable)
	s.restoreRows(s.restoreStreams("dismissal"))
	s.exec("SELECT setval('serial_outbox_id_seq', max(id)) FROM serial_outbox")
	s.setOwnerSeen("poll", longAgo)
	wantSameRecords := s.watchRecords()

	s.insertSerialRow("later", "0")
	s.start(today, "run").WaitReady(t, timeout)
	s.awaitEventTypes("1", "first later")
	s.command(today, "verify")
	s.command(today, "recover", "--yes")
	s.awaitEventTypes("1", "first later")
	wantSameRecords()

	s.setField(gapRecord, "dismissed", nil)
	s.checkEnd(s.start(today, "verify"), 3, "missing 1 ")
}

const (
	filterTable        = "CREATE TABLE boats (id int PRIMARY KEY, name text, state text, deleted_at timestamptz); ALTER TABLE boats REPLICA IDENTITY FULL"
	filterPublications = `CREATE PUBLICATION tidegate WITH (publish = 'insert', publish_via_partition_root);
		CREATE PUBLICATION tidegate_tables FOR TABLE boats WITH (publish_via_partition_root)`
	filterConfig = `
slot: {snapshot: publish}
tables: [{table: public.boats, columns: [name], only: {state: [listed, sold], deleted_at: null}}]
`
)

// The release has copied the selected rows of a table, and has parked the change by which another one enters the filter. The filter is part
// of the table's digests in the checkpoint.
func TestFilterOfRelease040Continues(t *testing.T) {
	t.Parallel()
	today := testkit.Binary(t)
	for name, c := range map[string]struct {
		states string
		copies int
	}{"same filter": {"listed, sold", 1}, "another filter": {"listed", 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, "wal", strings.Replace(filterConfig, "listed, sold", c.states, 1))
			s.exec(filterTable)
			f := s.restoreStreams("filter")
			s.restoreRows(f)
			s.replaceSlot(f, filterPublications)
			s.setOwnerSeen("wal", longAgo)
			s.checkShown(today, f)

			s.exec("UPDATE boats SET deleted_at = now() WHERE id = 1; UPDATE boats SET deleted_at = NULL WHERE id = 4")
			bridge := s.start(today, "run")
			bridge.WaitLog(t, timeout, `"msg":"streaming"`)
			s.command(today, "parked", "retry", s.listed(today, "parked")[0].ref(), "--timeout=1m")
			changes := mirror.NewStream(s.js, stream)
			read := func() []*mirror.Message { return changes.Of(t, "public.boats") }
			rows := "SELECT id AS key, name FROM boats WHERE deleted_at IS NULL AND state = ANY ('{" + c.states + "}')"
			mirror.Await(t, timeout, "boats", mirror.Select(t, s.url, rows), read, nil)
			s.checkCopies(bridge, "public.boats", read, c.copies)
		})
	}
}

const placesConfig = "outboxes: [{table: public.feature_outbox, kind: feature, feature: {table: public.features}, h3_point: centroid}]\n"

// newPlacesSystem returns a system whose database has the release's migrations.
func newPlacesSystem(t *testing.T) *system {
	t.Helper()
	schema, err := os.ReadFile("../../migrations/testdata/release040.sql")
	must(t, err)
	server := testkit.NATS(t)
	s := &system{TB: t, url: testkit.SharedPostgres(t).Database(t), nats: server, js: server.JetStream(t)}
	s.configure("poll", s.url, placesConfig)
	s.exec(string(schema))
	return s
}

// The release's capture triggers have written the places of removed features, in each form of migration 8, and one in that of migration 9.
// Today's program must send these rows to the same cells as the release.
func TestPlacesOfRelease040KeepTheirCells(t *testing.T) {
	t.Parallel()
	today, s := testkit.Binary(t), newPlacesSystem(t)
	f := s.readState("places")
	s.restoreRows(state{Rows: f.Rows})
	s.exec("UPDATE feature_outbox SET published_at = NULL")
	s.command(today, "migrate", "up")
	s.start(today, "run")
	testkit.Eventually(t, timeout, func() bool {
		return testkit.Value[bool](t, s.url, "SELECT count(*) = count(published_at) FROM feature_outbox")
	}, "all rows are published")

	got, want := map[string]string{}, map[string]string{}
	for _, m := range f.Streams[0].Messages {
		want[m.Header.Get(nats.MsgIdHdr)] = m.Subject
	}
	for _, m := range s.messages() {
		stored, err := s.stream(stream).GetMsg(t.Context(), m.Sequence)
		must(t, err)
		got[m.ID] = stored.Subject
	}
	if len(want) == 0 || !maps.Equal(got, want) {
		t.Errorf("the subjects by message id are\n%v, want\n%v", got, want)
	}
}
