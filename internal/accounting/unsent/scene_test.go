package unsent_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

const twoOutboxes = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
slot: {snapshot: publish}
streams: [{name: OTHER}, {name: OUTBOX}]
outboxes:
  - {table: public.other, stream: OTHER, subject: 'other.{aggregate_id}', published: {column: status, pending: NEW, done: SENT}}
  - {table: public.outbox, stream: OUTBOX, published: {column: status, pending: NEW, done: SENT}}
`

// scene is a source without a bridge. The id of each row is a word. Most steps concern the second of its two outboxes.
type scene struct {
	*testing.T
	source *source.Source
	outbox *source.Outbox
	sql    *pgx.Conn
	conn   *publish.Conn
	js     jetstream.JetStream
}

func newScene(t *testing.T) *scene {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	server := testkit.NATS(t)
	server.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	server.Stream(t, jetstream.StreamConfig{Name: "OTHER", Subjects: []string{"other.>"}})
	s := &scene{T: t, js: server.JetStream(t), sql: testkit.Connect(t, url)}
	s.exec(`CREATE TABLE other (id text, seq bigserial, aggregate_type text, aggregate_id text, event_type text, payload text,
			status text DEFAULT 'NEW', created_at timestamptz NOT NULL DEFAULT now());
		CREATE TABLE outbox (LIKE other INCLUDING ALL) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF outbox DEFAULT`)

	var err error
	s.source, err = source.New(inprocess.Load(t, twoOutboxes, map[string]string{"PG": url, "NATS": server.URL()}), slog.New(slog.DiscardHandler))
	s.must(err)
	s.outbox = s.source.Outboxes[1]
	s.conn, err = s.source.DialNATS(t.Context(), publish.Hooks{})
	s.must(err)
	t.Cleanup(s.conn.Close)
	_, err = s.conn.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes("app")...)
	s.must(err)
	return s
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) exec(sql string) {
	s.Helper()
	_, err := s.sql.Exec(s.Context(), sql)
	s.must(err)
}

func (s *scene) records() records.Store { return records.Of(s.source, s.conn) }

// put writes a record.
func (s *scene) put(key, value string) {
	s.Helper()
	_, err := s.js.Publish(s.Context(), "$KV."+publish.ParkedBucket+"."+key, []byte(value))
	s.must(err)
}

// store stores the message of a row.
func (s *scene) store(id string) {
	s.Helper()
	table, err := s.outbox.Fitting(s.Context(), s.sql)
	s.must(err)
	var keys missing.Keys
	s.must(outboxsql.Reading(s.Context(), s.sql, func(tx pgx.Tx) error {
		return keys.Read(s.Context(), tx, table, table.HasID([]string{id}), "stored")
	}))
	for key := range keys.Labels {
		_, err := s.js.Publish(s.Context(), "outbox.order.a", nil, jetstream.WithMsgID("app/public.outbox/"+key))
		s.must(err)
	}
}

// checkpointOf returns the checkpoint of a slot that has published some tables.
func checkpointOf(tables ...string) *publish.Checkpoint {
	const catalog = `{"at":"2020-01-01T00:00:00Z","lsn":"0/1","publication":{"name":"tidegate","oid":1},"tables":{"public.%s":{}}}`
	return &publish.Checkpoint{Catalog: fmt.Appendf(nil, catalog, strings.Join(tables, `":{},"public.`))}
}

func (s *scene) recorder(cp *publish.Checkpoint) *unsent.Recorder {
	return &unsent.Recorder{Source: s.source, NATS: s.conn, SQL: s.sql, Checkpoint: cp}
}

// start records the boundaries as a start does. cp is nil at the first.
func (s *scene) start(cp *publish.Checkpoint) {
	s.Helper()
	described, err := s.source.Describe(s.Context(), s.sql)
	s.must(err)
	s.must(s.recorder(cp).RecordBoundaries(s.Context(), slotlock.None, described))
}

func (s *scene) boundary() outboxsql.Boundary {
	s.Helper()
	b, err := s.records().ReadBoundary(s.Context(), s.outbox)
	s.must(err)
	return b
}

func (s *scene) editBoundary(edit func(*outboxsql.Boundary)) {
	s.Helper()
	s.must(s.records().Under(slotlock.None).ChangeBoundary(s.Context(), s.outbox, func(b outboxsql.Boundary) outboxsql.Boundary {
		edit(&b)
		return b
	}))
}

// wantKept checks for which rows a boundary does not vouch. Each is written as id:reason.
func (s *scene) wantKept(when string, b outboxsql.Boundary, want string) {
	s.Helper()
	table, err := s.outbox.Fitting(s.Context(), s.sql)
	s.must(err)
	b, err = b.Applicable(s.Context(), s.sql, table)
	s.must(err)
	rules := rowstate.Of(table, rowstate.Records{Boundary: b}).Only(rowstate.NotSent, rowstate.Unknown)

	var got []string
	var id string
	var rule int
	rows, _ := s.sql.Query(s.Context(), "SELECT id, "+rules.First("NULL")+table.From()+" WHERE "+rules.Any()+" ORDER BY id")
	_, err = pgx.ForEachRow(rows, []any{&id, &rule}, func() error {
		got = append(got, id+":"+rules[rule].Reason)
		return nil
	})
	s.must(err)
	if strings.Join(got, " ") != want {
		s.Errorf("%s: the rows %q are kept, want %q", when, got, want)
	}
}

// attach attaches a partition with one row. Both have the same name.
func (s *scene) attach(name string) {
	s.Helper()
	s.exec(fmt.Sprintf(`CREATE TABLE %[1]s (LIKE outbox INCLUDING DEFAULTS); INSERT INTO %[1]s VALUES ('%[1]s');
		ALTER TABLE outbox ATTACH PARTITION %[1]s FOR VALUES IN ('%[1]s')`, name))
}
