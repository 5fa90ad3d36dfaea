package poller

import (
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Mappings of the table of a stepped.
const (
	bySequence      = "columns: {aggregate_id: key}, order_by: seq"
	bySequenceAlone = `columns: {aggregate_id: key, created_at: ""}, order_by: seq`
	byTime          = "columns: {aggregate_id: key}, order_by: created_at"
	byDueTime       = "columns: {aggregate_id: key}, due: due"
	byJSONPath      = "columns: {aggregate_id: {column: payload, path: key}}, order_by: created_at"
)

const steppedTable = `CREATE TABLE outbox (id text, seq bigserial, aggregate_type text DEFAULT 'order', key text, event_type text, payload text,
	created_at timestamptz NOT NULL DEFAULT clock_timestamp(), due timestamptz, published_at timestamptz) WITH (autovacuum_enabled = off)`

// stepped is an outbox and a stream whose pollers have no loop. The test runs each batch itself, so it never has to wait.
type stepped struct {
	*testing.T
	url     string
	sql     *pgx.Conn
	conn    *publish.Conn
	metrics *metrics.Metrics
	// rows counts the inserted rows. The number of a row is its id and its event type.
	rows int
	// settings holds further keys for the configuration of its instances.
	settings string
}

func newStepped(t *testing.T) *stepped {
	t.Helper()
	s := &stepped{T: t, url: testkit.SharedPostgres(t).PlainDatabase(t), metrics: metrics.New("s")}
	s.sql = testkit.Connect(t, s.url)
	s.exec(steppedTable)

	var err error
	s.conn, err = publish.Connect(t.Context(), publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	s.must(err)
	t.Cleanup(s.conn.Close)
	s.limitStream(-1)
	return s
}

func (s *stepped) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *stepped) exec(sql string, args ...any) {
	s.Helper()
	_, err := s.sql.Exec(s.Context(), sql, args...)
	s.must(err)
}

// limitStream lets the stream hold a number of messages, or any with -1. Each may have 1000 bytes.
func (s *stepped) limitStream(messages int) {
	s.Helper()
	_, err := s.conn.JetStream().CreateOrUpdateStream(s.Context(), jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgs: int64(messages), MaxMsgSize: 1000, Discard: jetstream.DiscardNew, Duplicates: time.Hour,
	})
	s.must(err)
}

// insert adds a row, and returns its number.
func (s *stepped) insert(aggregate string, size int) int {
	s.Helper()
	s.rows++
	payload := fmt.Sprintf(`{"key": %q, "pad": %q}`, aggregate, strings.Repeat("x", size))
	s.exec("INSERT INTO outbox (id, event_type, key, payload) VALUES ($1, $1, $2, $3)", strconv.Itoa(s.rows), aggregate, payload)
	return s.rows
}

// pending returns the ids of the rows that are not marked.
func (s *stepped) pending() (ids []string) {
	s.Helper()
	s.must(s.sql.QueryRow(s.Context(), "SELECT array_agg(id ORDER BY seq) FROM outbox WHERE published_at IS NULL").Scan(&ids))
	return ids
}

// resources returns those of a new instance.
func (s *stepped) resources(mapping string) *instance.Resources {
	s.Helper()
	text := fmt.Sprintf(`{source: {name: app, kind: poll}, postgres: {url: %q}, nats: {url: %q}, publish: {ack_timeout: 25s},
  streams: [{name: OUTBOX}], outboxes: [{table: public.outbox, stream: OUTBOX, %s}], %s}`, s.url, s.conn.NATS().ConnectedUrl(), mapping, s.settings)
	cfg, _, err := config.Load(config.Options{Text: text, Environ: []string{}})
	s.must(err)
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	s.must(err)

	r := instance.NewResources(src)
	r.Conn, r.Metrics = s.conn, s.metrics
	r.Link.Back()
	r.Bucket, err = s.conn.EnsureParkedBucket(s.Context(), 1, false, parking.Prefixes("app")...)
	s.must(err)
	src.Outboxes[0].Stream, err = s.conn.OpenStream(s.Context(), "OUTBOX", src.Subjects("OUTBOX"))
	s.must(err)
	return r
}

// lead is the first worker of an instance, with its chores.
type lead struct {
	*worker
	chores *chores
}

func withChores(w *worker) *lead { return &lead{w, w.newChores(func() {})} }

// addTable gives the worker a further table.
func (p *lead) addTable(t *table) {
	t.res, t.db = p.res, p.db
	p.tables = append(p.tables, t)
	p.chores.tables, p.chores.requests.tables, p.parked.tables = p.tables, p.tables, p.tables
}

// open returns the poller of a new instance. Its mapping replaces the recorded one.
func (s *stepped) open(mapping string) *lead {
	s.Helper()
	r := s.resources(mapping)
	s.exec("DO $do$ " + r.Source.Outboxes[0].Spec().IndexBlock() + " $do$")

	var streams Streams
	_, err := streams.Load(s.Context(), r)
	s.must(err)
	sql, err := r.Source.ConnectSQL(s.Context(), "poll")
	s.must(err)
	p := withChores(newSession(r, &streams, newPresence(&owner.Poller{})).newWorker(r, sql))
	s.Cleanup(p.close)
	found, err := readSurvey(s.Context(), sql, r.Source.Outboxes)
	s.must(err)
	s.must(p.chores.openTables(s.Context(), found))
	s.must(p.open(s.Context()))

	recorded, err := p.tables[0].getMapping(s.Context())
	s.must(err)
	if !p.tables[0].agreed {
		s.must(p.chores.replaceMapping(s.Context(), p.tables[0], recorded.Version))
	}
	return p
}

// batch runs a batch of up to limit rows, and reports whether another may get further.
func (s *stepped) batch(p *lead, limit int) bool {
	s.Helper()
	t := p.tables[0]
	t.limit = limit
	t.floor.reset()
	finished, again, err := p.chores.poll(s.Context(), t)
	s.must(err)
	return finished > 0 || again
}

// lostBatch runs a batch whose commit is lost.
func (s *stepped) lostBatch(p *lead, limit int) {
	s.Helper()
	before := s.pending()
	s.batch(p, limit)
	s.exec("UPDATE outbox SET published_at = NULL WHERE id = ANY ($1) AND published_at IS NOT NULL", before)
}

// drain runs batches until one gets no further.
func (s *stepped) drain(p *lead, limit int) {
	s.Helper()
	for range 200 {
		if !s.batch(p, limit) {
			return
		}
	}
	s.Fatal("the batches do not end")
}

func (s *stepped) messages() (all []*publish.Message) {
	s.Helper()
	for {
		m, err := s.conn.Message(s.Context(), "OUTBOX", uint64(len(all)+1))
		s.must(err)
		if m == nil {
			return all
		}
		all = append(all, m)
	}
}

// wantStored compares the numbers of each aggregate. No stored row may have been sent again, because only the duplicate window would hide that.
func (s *stepped) wantStored(want map[string][]int) {
	s.Helper()
	got := map[string][]int{}
	for _, m := range s.messages() {
		_, aggregate, _ := m.Aggregate()
		n, _ := strconv.Atoi(m.Header.Get(event.HeaderEventType))
		got[aggregate] = append(got[aggregate], n)
	}
	if !reflect.DeepEqual(got, want) {
		s.Fatalf("the stream has\n%v, want\n%v", got, want)
	}

	families, err := s.metrics.Registry.Gather()
	s.must(err)
	repeated := math.NaN()
	for _, f := range families {
		if f.GetName() == "tidegate_publish_duplicates_total" {
			repeated = f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	if repeated != 0 {
		s.Fatalf("%v stored rows were sent again", repeated)
	}
}
