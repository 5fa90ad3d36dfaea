// Package proof_test checks that maintain, verification and recover delete, report and repeat rows only with proof. All of them run in the
// test's process, on a few rows, so that `make test` can afford every rule.
package proof_test

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	timeout = time.Minute
	// streamHolds is how many messages the stream keeps. Other messages push ours out, as time does with max_age.
	streamHolds = 20
	// The times at which rows are created. Ripe and unripe rows lie on the two sides of retention.keep.
	young, old   = "now()", "now() - interval '3 days'"
	unripe, ripe = "now() - interval '50 min'", "now() - interval '70 min'"
	// The kinds of source.
	withSlot, polling = "wal", "poll"
)

const (
	columns = `(id text, seq bigserial, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT 'a', event_type text DEFAULT 'made',
		payload text, status text DEFAULT 'NEW', created_at timestamptz NOT NULL DEFAULT now())`
	plainTable       = "CREATE TABLE outbox " + columns + "; CREATE INDEX ON outbox (seq);"
	partitionedTable = "CREATE TABLE outbox " + columns + " PARTITION BY RANGE (created_at); CREATE INDEX ON outbox (seq);"
	// outboxOf is the configuration of a table with these columns.
	outboxOf = "{table: public.%s, stream: OUTBOX, only: {aggregate_type: [order]}, published: {column: status, pending: NEW, done: SENT}}"
)

// scene is a source with servers of its own. The id of each row is a word.
type scene struct {
	// waits and dialNATS go into each later configuration.
	waits    pgsession.Waits
	dialNATS func(network, address string) (net.Conn, error)

	*testing.T
	kind string
	pg   *testkit.PG
	url  string
	nats *testkit.NATSServer
	js   jetstream.JetStream
	conn *publish.Conn
	// These are parts of the configuration.
	outboxes, tables, snapshot, more string
	// stored holds the ids of the rows that the stream has stored up to the sequence readUpTo, and that no check has taken yet.
	stored   []string
	readUpTo uint64
}

// newScene starts the servers, and runs SQL that creates the outbox.
func newScene(t *testing.T, kind, setup string) *scene {
	t.Helper()
	s := &scene{T: t, kind: kind, pg: testkit.Postgres(t), nats: testkit.NATS(t), outboxes: fmt.Sprintf(outboxOf, "outbox"), snapshot: "publish"}
	s.url = s.pg.URL("postgres")
	s.exec(setup)
	s.js = s.nats.JetStream(t)
	s.nats.Stream(t, jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>", "table.>"}, MaxMsgs: streamHolds, MaxMsgSize: 2000, Duplicates: 100 * time.Millisecond,
	})
	var err error
	s.conn, err = s.source().DialNATS(t.Context(), publish.Hooks{})
	s.must(err)
	t.Cleanup(s.conn.Close)
	return s
}

func forBothKinds(t *testing.T, test func(t *testing.T, kind string)) {
	for _, kind := range []string{withSlot, polling} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(t, kind)
		})
	}
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) exec(sql string, args ...any) {
	s.Helper()
	testkit.Exec(s, s.url, sql, args...)
}

func (s *scene) config() *config.Config {
	s.Helper()
	text := fmt.Sprintf(`
source: {name: app, kind: %s}
postgres: {url: %q}
nats: {url: %q}
http: {listen: "127.0.0.1:0"}
streams: [{name: OUTBOX, max_age: 0}]
outboxes: [%s]
tables: [%s]
retention: {keep: 1h, batch: 2}
%s
`, s.kind, s.url, s.nats.URL(), s.outboxes, s.tables, s.more)
	if s.kind == withSlot {
		text += "slot: {snapshot: " + s.snapshot + ", verify_interval: 1h}"
	}
	cfg := inprocess.Load(s.T, text, nil)
	cfg.Waits, cfg.DialNATS = s.waits, s.dialNATS
	return cfg
}

func (s *scene) log() *slog.Logger { return slog.New(slog.NewTextHandler(s.Output(), nil)) }

func (s *scene) source() *source.Source {
	s.Helper()
	src, err := source.New(s.config(), s.log())
	s.must(err)
	return src
}

func (s *scene) records() records.Store { return records.Of(s.source(), s.conn) }

// insertSQL inserts a row for each word of ids.
func insertSQL(ids, createdAt string) string {
	return fmt.Sprintf("INSERT INTO outbox (id, created_at) SELECT unnest(string_to_array('%s', ' ')), %s;", ids, createdAt)
}

// insert writes rows, each of which shares its stream with twins.
func (s *scene) insert(ids, createdAt string) {
	s.Helper()
	s.storeTwins(ids)
	s.exec(insertSQL(ids, createdAt))
}

// storeTwins stores messages with the ids of our rows that are not theirs: of another outbox, and of another source.
func (s *scene) storeTwins(ids string) {
	s.Helper()
	for id := range strings.FieldsSeq(ids) {
		s.store("app/public.twin/" + id)
		s.store("twin/public.outbox/" + id)
	}
}

// runBridge runs a bridge until it has dealt with every committed row, and its checkpoint shows that.
func (s *scene) runBridge() {
	s.Helper()
	newest := testkit.Value[uint64](s, s.url, "SELECT pg_current_xact_id()::text::bigint")
	bridge := inprocess.Start(s.T, s.config())
	testkit.Eventually(s, timeout, func() bool {
		if bridge.Ended() {
			s.Fatalf("the bridge has ended: %v", bridge.End(s.T))
		}
		if s.kind == polling {
			return s.allMarked()
		}
		cp, err := s.conn.ReadCheckpoint(s.Context(), "app")
		s.exec("SELECT pg_logical_emit_message(true, 'test', '')") // an idle bridge does not move its horizon
		return err == nil && cp != nil && history.HorizonOf(cp).XID > newest
	}, "the bridge has dealt with every row")
	s.must(bridge.End(s.T))
	s.awaitFreeSlot()
}

func (s *scene) allMarked() bool {
	return testkit.Value[bool](s, s.url, "SELECT count(*) = 0 FROM outbox WHERE status = 'NEW' AND aggregate_type = 'order'")
}

func (s *scene) awaitFreeSlot() {
	s.Helper()
	testkit.Eventually(s, timeout, func() bool { return inprocess.Slots(s.T, s.url, "active") == 0 }, "the slot is free")
}

// advanceSlot lets the slot pass over all that is committed, while no bridge runs.
func (s *scene) advanceSlot() decoder.LSN {
	s.Helper()
	s.exec("SET synchronous_commit = on; SELECT pg_logical_emit_message(true, 'test', '')")
	lsn, err := decoder.ParseLSN(testkit.Value[string](s, s.url, "SELECT end_lsn::text FROM pg_replication_slot_advance('tidegate', pg_current_wal_lsn())"))
	s.must(err)
	return lsn
}

// passOver does what a bridge with a bug would: it confirms all that is committed, and publishes nothing. If there is no new row, a
// rightful bridge does the same, only seconds later.
func (s *scene) passOver() {
	s.Helper()
	lsn := s.advanceSlot()
	s.editCheckpoint(func(cp *publish.Checkpoint) { cp.Confirmable = lsn })
}

// editCheckpoint returns a function that undoes the edit.
func (s *scene) editCheckpoint(edit func(*publish.Checkpoint)) (undo func()) {
	s.Helper()
	checkpoints, err := publish.OpenCheckpoints(s.Context(), s.conn, 1, jetstream.FileStorage)
	s.must(err)
	before, err := checkpoints.Load(s.Context(), "app")
	s.must(err)
	edited := *before
	edit(&edited)
	s.must(checkpoints.Save(s.Context(), slotlock.None, &edited))
	return func() {
		s.editCheckpoint(func(cp *publish.Checkpoint) {
			before.Confirmable = cp.Confirmable
			*cp = *before
		})
	}
}

func (s *scene) stream() jetstream.Stream {
	s.Helper()
	stream, err := s.js.Stream(s.Context(), "OUTBOX")
	s.must(err)
	return stream
}

func (s *scene) readStream() {
	s.Helper()
	stream := s.stream()
	for ; s.readUpTo < stream.CachedInfo().State.LastSeq; s.readUpTo++ {
		m, err := stream.GetMsg(s.Context(), s.readUpTo+1)
		s.must(err)
		if id := m.Header.Get(event.HeaderID); id != "" {
			s.stored = append(s.stored, id)
		}
	}
}

// expire lets the stream remove all our messages, as its limits do.
func (s *scene) expire() {
	s.Helper()
	s.readStream()
	for range streamHolds {
		_, err := s.js.Publish(s.Context(), "outbox.of.another", nil)
		s.must(err)
	}
	s.readUpTo += streamHolds
}

// wantStored checks which rows the stream has stored since the last call, in this order.
func (s *scene) wantStored(want string) {
	s.Helper()
	s.readStream()
	if got := strings.Join(s.stored, " "); got != want {
		s.Fatalf("the stream has stored %q, want %q", got, want)
	}
	s.stored = nil
}

// wantRows checks which rows the outbox has.
func (s *scene) wantRows(want string) {
	s.Helper()
	got := testkit.Column[string](s, s.url, "SELECT coalesce(id, 'null') FROM outbox")
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(strings.FieldsSeq(want))) {
		s.Fatalf("the outbox has the rows %q, want %q", got, want)
	}
}
