package earlier_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const twoOutboxes = `
source: {name: app, kind: {{.Kind}}}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: A}, {name: B}]
outboxes:
  - {table: public.a, stream: A, subject: 'a.{aggregate_id}', published: sent_at, only: {aggregate_type: order}}
  - {table: public.b, stream: B, subject: 'b.{aggregate_id}', published: sent_at, only: {aggregate_type: order}}
`

// scene is a source without a bridge, whose traces the test writes. Its outboxes a and b have the streams A and B.
type scene struct {
	*testing.T
	earlier.Search
	source *source.Source
	sql    *pgx.Conn
	conn   *publish.Conn
	js     jetstream.JetStream
	// values fills the configuration.
	values map[string]string
}

// newScene returns a scene whose bucket of records does not exist.
func newScene(t *testing.T, kind string) *scene {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	server := testkit.NATS(t)
	server.Stream(t, jetstream.StreamConfig{Name: "A", Subjects: []string{"a.>"}})
	server.Stream(t, jetstream.StreamConfig{Name: "B", Subjects: []string{"b.>"}})
	s := &scene{T: t, js: server.JetStream(t), sql: testkit.Connect(t, url)}
	s.exec(`CREATE TABLE a (id uuid PRIMARY KEY, seq bigserial, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT '1',
		event_type text DEFAULT 'made', payload text DEFAULT '{}', created_at timestamptz NOT NULL DEFAULT now(), sent_at timestamptz);
		CREATE TABLE b (LIKE a INCLUDING ALL)`)

	var err error
	s.values = map[string]string{"Kind": kind, "PG": url, "NATS": server.URL()}
	s.source, err = source.New(inprocess.Load(t, twoOutboxes, s.values), slog.New(slog.DiscardHandler))
	s.must(err)
	s.conn, err = s.source.DialNATS(t.Context(), publish.Hooks{})
	s.must(err)
	t.Cleanup(s.conn.Close)
	s.Search = earlier.In(s.source, s.conn)
	return s
}

// reconfigure replaces a text in the configuration of both outboxes.
func (s *scene) reconfigure(from, to string) {
	s.Helper()
	var err error
	s.source, err = source.New(inprocess.Load(s.T, strings.ReplaceAll(twoOutboxes, from, to), s.values), s.source.Log)
	s.must(err)
	s.Search = earlier.In(s.source, s.conn)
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

func (s *scene) createBucket() {
	s.Helper()
	_, err := s.conn.EnsureParkedBucket(s.Context(), 1, false, parking.Prefixes("app")...)
	s.must(err)
}

func (s *scene) stream(name string) jetstream.Stream {
	s.Helper()
	stream, err := s.js.Stream(s.Context(), name)
	s.must(err)
	return stream
}

func uuid(n int) string { return fmt.Sprintf("00000000-0000-0000-0000-%012d", n) }

func hour(n int) time.Time { return time.Date(2020, 1, 1, n, 0, 0, 0, time.UTC) }

// byPolling is the time of the commit in a message that no slot has sent.
var byPolling time.Time

// store stores an event, and returns when that was.
func (s *scene) store(stream, msgID string, committed time.Time) time.Time {
	s.Helper()
	m := nats.NewMsg(strings.ToLower(stream) + ".1")
	m.Header.Set(event.HeaderID, msgID[strings.LastIndex(msgID, "/")+1:])
	m.Header.Set(event.HeaderAggregateID, "1")
	if !committed.IsZero() {
		m.Header.Set(event.HeaderCommittedAt, committed.Format(time.RFC3339))
		m.Header.Set(event.HeaderPosition, event.Position{Timeline: 1, Commit: 1}.String())
	}
	_, err := s.js.PublishMsg(s.Context(), m, jetstream.WithMsgID(msgID))
	s.must(err)
	return s.stream(stream).CachedInfo().State.LastTime
}
