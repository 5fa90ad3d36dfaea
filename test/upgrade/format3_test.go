package upgrade_test

import (
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// state is what the programs of format 3 have left in PostgreSQL and NATS. The tests with the build tag record write it. The SQL and the
// configurations in this file belong to these fixtures, and must not change without them.
type state struct {
	Rows    map[string]json.RawMessage // by table
	Parked  map[string]any             `json:",omitempty"` // see shown
	Streams []savedStream
}

func statePath(name string) string { return "testdata/format3-" + name + ".json" }

func (s *system) readState(name string) (f state) {
	s.Helper()
	text, err := os.ReadFile(statePath(name))
	must(s, err)
	must(s, json.Unmarshal(text, &f))
	return f
}

// restoreStreams reads a fixture, and creates its streams.
func (s *system) restoreStreams(name string) state {
	s.Helper()
	f := s.readState(name)
	for _, saved := range f.Streams {
		s.restore(saved)
	}
	return f
}

// restoreRows fills the tables of a fixture. Its streams must be restored: references to their times are replaced by the new ones.
func (s *system) restoreRows(f state) {
	s.Helper()
	times := s.restoredTimes(f)
	for table, rows := range f.Rows {
		s.exec("INSERT INTO "+table+" OVERRIDING SYSTEM VALUE SELECT * FROM json_populate_recordset(NULL::"+table+", $1::text::json)", times.Replace(string(rows)))
	}
}

// restoredTimes replaces the times at which a fixture's streams were created and its messages stored. NATS does not let a client set them.
func (s *system) restoredTimes(f state) *strings.Replacer {
	s.Helper()
	var pairs []string
	add := func(was, is time.Time) {
		pairs = append(pairs, was.UTC().Format(time.RFC3339Nano), is.UTC().Format(time.RFC3339Nano),
			strconv.FormatInt(was.UnixNano(), 10), strconv.FormatInt(is.UnixNano(), 10))
	}
	for _, saved := range f.Streams {
		st := s.stream(saved.Config.Name)
		add(saved.Created, st.CachedInfo().Created)
		for _, was := range saved.Messages {
			is, err := st.GetMsg(s.Context(), was.Sequence)
			must(s, err)
			add(was.Time, is.Time)
		}
	}
	return strings.NewReplacer(pairs...)
}

const (
	publishedTables = `CREATE TABLE carts (shop text, id int, total int, PRIMARY KEY (shop, id));
		CREATE TABLE prices (id int PRIMARY KEY, cents int)`
	tablesPublications = `CREATE PUBLICATION tidegate WITH (publish = 'insert', publish_via_partition_root);
		CREATE PUBLICATION tidegate_tables FOR TABLE carts, prices WITH (publish_via_partition_root)`
	tablesConfig = `
slot: {snapshot: skip}
tables: [{table: public.carts, columns: [total]}, {table: public.prices, columns: [cents]}]
`
)

// The release has copied prices, and was killed in the second chunk of carts.
func TestCopyOfFormat3Continues(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "wal", tablesConfig)
	s.exec(publishedTables)
	f := s.restoreStreams("tables")
	s.restoreRows(f)
	s.replaceSlot(f, tablesPublications)
	s.checkCopyContinues(testkit.Binary(t))
}

// replaceSlot creates a slot and its publications, which cannot be part of a fixture, and changes the checkpoint to name them. tidegate accept
// would do that too, but it abandons a copy. It replaces ids, times and the slot's LSN, and drops the catalog of the outboxes' publication.
// The progress and the digests of columns stay as recorded.
func (s *system) replaceSlot(f state, publications string) {
	s.Helper()
	bucket, err := s.js.KeyValue(s.Context(), "tidegate")
	must(s, err)
	entry, err := bucket.Get(s.Context(), source)
	must(s, err)
	s.exec(publications)
	s.exec("SELECT pg_switch_wal()") // past the LSNs of the fixture
	s.exec("SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")

	var recorded struct {
		Tables struct {
			Tables map[string]struct{ Signature struct{ Member string } }
		}
	}
	must(s, json.Unmarshal(entry.Value(), &recorded))
	var ids []string
	for table, saved := range recorded.Tables.Tables {
		member := testkit.Value[string](s, s.url, `SELECT format('%s %s %s %s/%s', prrelid, p.oid, p.xmin, r.oid, r.xmin)
			FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid WHERE prrelid = $1::text::regclass`, table)
		was, is := strings.Fields(saved.Signature.Member)[0], strings.Fields(member)[0] // the table's OID, which also names its first file
		ids = append(ids, saved.Signature.Member, member, `"oid":`+was, `"oid":`+is, `"file":`+was, `"file":`+is)
	}
	checkpoint := testkit.Value[string](s, s.url, `SELECT (cp - 'catalog' || jsonb_build_object('confirmable', confirmed_flush_lsn, 'identity',
			cp->'identity' || jsonb_build_object('system_id', system_identifier::text, 'database_oid', datoid::bigint, 'database', database)))::text
		FROM CAST($1::text AS jsonb) cp, pg_control_system(), pg_replication_slots`,
		strings.NewReplacer(ids...).Replace(s.restoredTimes(f).Replace(string(entry.Value()))))
	_, err = bucket.PutString(s.Context(), source, checkpoint)
	must(s, err)
}

// checkCopyContinues changes rows that the interrupted copy has and has not stored, and starts a program. That must finish the same copy.
// The test fails if a message id is stored twice.
func (s *system) checkCopyContinues(p *testkit.Program) {
	s.Helper()
	changes := mirror.NewStream(s.js, stream)
	if before := changes.Of(s, "public.carts"); len(before) < 2 || len(mirror.Copies(before)) > 0 {
		s.Fatalf("no copy is under way: %d messages", len(before))
	}
	s.exec(`UPDATE carts SET total = -total WHERE id IN (2, 36, 59); DELETE FROM carts WHERE id IN (4, 38, 57);
		INSERT INTO carts VALUES ('shop 0', 0, 0), ('shop 2', 61, 61); UPDATE prices SET cents = 201 WHERE id = 2`)
	s.awaitDuplicateWindow()
	bridge := s.start(p, "run")
	bridge.WaitLog(s, timeout, "existing rows copied")
	for table, want := range map[string]struct {
		rows    string
		changes int
	}{
		"public.carts":  {"SELECT ARRAY[shop, id::text]::text AS key, total FROM carts", 8},
		"public.prices": {"SELECT id AS key, cents FROM prices", 2},
	} {
		read := func() []*mirror.Message { return changes.Of(s, table) }
		mirror.Await(s, timeout, table, mirror.Select(s, s.url, want.rows), read, nil)
		actions := map[string]int{}
		for _, m := range read() {
			actions[m.Action]++
		}
		if actions["snapshot_begin"] != 1 || actions["snapshot_end"] != 1 || actions["created"]+actions["changed"]+actions["removed"] != want.changes {
			s.Errorf("%s has the messages %v, want one copy and %d changes", table, actions, want.changes)
		}
		s.Logf("%s: %v", table, actions)
	}
}

const (
	mappedTable = `CREATE TABLE mapped (key text PRIMARY KEY, status text NOT NULL DEFAULT 'NEW', queue text NOT NULL DEFAULT 'ours',
		added timestamptz NOT NULL, content jsonb NOT NULL)`
	mappedConfig = `
outboxes:
  - table: public.mapped
    columns:
      id: key
      created_at: added
      aggregate_type: {value: order}
      aggregate_id: {column: content, path: order}
      event_type: {value: changed}
      payload: content
    only: {queue: ours}
    order_by: added
    published: {column: status, pending: NEW, done: SENT}
`
)

// The release has taken the table over from another relay, has parked a row with one waiting behind it, and was killed before it marked
// a stored row.
func TestMappedOutboxOfFormat3Continues(t *testing.T) {
	t.Parallel()
	today, s := testkit.Binary(t), newSystem(t, "poll", mappedConfig)
	s.exec(mappedTable)
	f := s.restoreStreams("mapped")
	s.restoreRows(f)
	s.checkShown(today, f)
	wantSameRecords := s.watchRecords()

	s.insertMapped("later", retried, 20, 1)
	s.insertMapped("next", "interrupted", 21, 1)
	s.awaitDuplicateWindow()
	s.start(today, "run").WaitReady(t, timeout)
	awaitPending := func(keys string) {
		const pending = "SELECT coalesce(string_agg(key, ' ' ORDER BY added), '') FROM mapped WHERE status = 'NEW' AND queue = 'ours'"
		testkit.Eventually(t, timeout, func() bool { return testkit.Value[string](t, s.url, pending) == keys }, "the pending rows are %q", keys)
	}
	awaitPending("large waiting later")
	s.command(today, "parked", "retry", "--aggregate", "order/"+retried, "--timeout=1m")
	awaitPending("")

	s.exec("CREATE VIEW wanted AS SELECT key, added, content->>'order' AS aggregate FROM mapped WHERE queue = 'ours' AND key NOT LIKE 'relayed%'")
	t.Log(testkit.AllStored(t, timeout, s.url, s.nats, stream, audit.Table{
		Source: source, Name: "public.mapped", From: "public.wanted", ID: "key", CreatedAt: "added", Collection: "order", AggregateID: "aggregate", OrderBy: "added",
	}))
	// Only the record of the takeover tells verify that the other relay's rows are not missing, and that the row between them is ours.
	out := s.command(today, "verify", "--all")
	if !strings.Contains(strings.Join(strings.Fields(out), " "), "not taken over 2 ") {
		t.Errorf("verify does not leave out the two rows of the other relay:\n%s", out)
	}
	wantSameRecords()
}

// checkShown requires that a program shows the parked rows of a fixture as the release did.
func (s *system) checkShown(p *testkit.Program, f state) {
	s.Helper()
	if len(f.Parked) == 0 {
		s.Fatal("the fixture has no parked rows")
	}
	for _, row := range f.Parked {
		fields, _ := row.(map[string]any)
		for _, name := range []string{"attempts", "by_reference", "changed_at", "holds_up", "position", "what_to_do"} {
			delete(fields, name) // today's program does not print these, and they repeat or derive from the others
		}
	}
	checkContains(s, "parked show", s.shown(p), f.Parked)
}

// insertMapped writes a row that was added at a second of a past day, with a content of about this many bytes.
func (s *system) insertMapped(key, aggregate string, second, bytes int) {
	s.Helper()
	s.exec(`INSERT INTO mapped (key, added, content) VALUES ($1, '2020-01-01Z'::timestamptz + $3 * interval '1 s',
		jsonb_build_object('order', $2::text, 'text', repeat('x', $4)))`, key, aggregate, second, bytes)
}

// watchRecords returns a check that the record of the takeover was not written, and that the mapping is the same: see watchMapping.
func (s *system) watchRecords() (check func()) {
	s.Helper()
	takeover := record{"tidegate_parked", "answer." + source + ".takeover.*"}
	before := s.entry(takeover)
	wantSameMapping := s.watchMapping(pollMappingRecord)

	return func() {
		s.Helper()
		if now := s.entry(takeover); now.Sequence != before.Sequence {
			s.Errorf("the takeover %s was replaced by %s", before.Data, now.Data)
		}
		wantSameMapping()
	}
}

// Two instances of the release shared four partitions, and were killed. One had been frozen, so its partitions are behind the others. An
// event is parked, and the later ones of its aggregate are unread.
func TestPartitionedInboxOfFormat3Continues(t *testing.T) {
	t.Parallel()
	consumer, s := testkit.Build(t, "/test/upgrade/consumer"), newSystem(t, "poll", fixtureConfig)
	s.tables = []audit.Table{serialOutbox}
	schema, err := os.ReadFile("../../inbox/testdata/format3.sql")
	must(t, err)
	s.exec(string(schema) + serialTable + ";" + appliedTable)
	s.restoreRows(s.restoreStreams("inbox"))
	s.exec(`SELECT setval('applied_seq_seq', max(seq)) FROM applied;
		SELECT setval('tidegate_inbox.parked_id_seq', max(id)) FROM tidegate_inbox.parked;
		UPDATE tidegate_inbox.parked SET retry_at = now() WHERE retry_at IS NOT NULL`) // in the past on every clock
	// Ids may be removed after Config.KeepIDs. Without them, only the position of each partition prevents duplicates.
	s.exec("DELETE FROM tidegate_inbox.processed WHERE msg_id NOT IN (SELECT msg_id FROM tidegate_inbox.parked)")

	s.consume(consumer, partitioned)
	last := s.stream(stream).CachedInfo().State.LastSeq
	testkit.Eventually(t, timeout, func() bool {
		return testkit.Value[bool](t, s.url, "SELECT seq = $1 AND NOT EXISTS (SELECT FROM tidegate_inbox.parked) FROM tidegate_inbox.reader", last)
	}, "all partitions are at the end of the stream, and no event is parked")
	s.awaitAll("inbox", s.applied)
}
