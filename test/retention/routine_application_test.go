package retention_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/migrations"
)

// layout is an outbox, and how its application writes to it.
type layout struct {
	name, table string
	migrations  migrations.Options
	setup       string
	settings    settings
	// insert writes the events of the relation numbers(n). $table and $column stand for the present names.
	insert string
	number string   // the column that holds an event's number
	mapped []string // the keys under outboxes[].columns whose columns have the key's name
}

const (
	eventAggregates = 3
	insertEvents    = `INSERT INTO $table ($aggregate_type, $aggregate_id, $event_type, $payload) SELECT 'order', n % 3, 'made', to_jsonb(n) FROM numbers`
	eventColumns    = "aggregate_type varchar(40), aggregate_id text, event_type text, payload jsonb"
	// otherJobs exceeds the number of rows that a boundary can list.
	otherJobs   = 3000
	earlierJobs = 20
)

var (
	ownLayout = &layout{
		name: "own", table: "public.outbox", insert: insertEvents, number: "payload",
		mapped: []string{"id", "aggregate_type", "aggregate_id", "event_type", "payload", "created_at", "headers", "traceparent"},
	}
	undatedLayout = &layout{
		name: "undated", table: "public.events", insert: insertEvents, number: "payload",
		setup:    "CREATE TABLE events (id serial PRIMARY KEY, " + eventColumns + ", published_at timestamptz)",
		settings: settings{"outboxes[].columns.created_at": ""},
		mapped:   []string{"id", "aggregate_type", "aggregate_id", "event_type", "payload"},
	}
	// sharedLayout is partitioned. It also holds the jobs of another queue, and rows that an earlier relay has sent.
	sharedLayout = &layout{
		name: "shared", table: "public.jobs", insert: insertEvents, number: "payload",
		setup: fmt.Sprintf(`CREATE TABLE jobs (id serial, %s, created_at timestamp NOT NULL DEFAULT now(), queue text DEFAULT 'events',
				status text DEFAULT 'NEW', sent_at timestamptz, part int DEFAULT 0, PRIMARY KEY (id, part)) PARTITION BY LIST (part);
			CREATE TABLE jobs_0 PARTITION OF jobs FOR VALUES IN (0);
			INSERT INTO jobs (payload, status) SELECT '0', 'SENT' FROM generate_series(1, %d);
			INSERT INTO jobs (payload, queue) SELECT '0', 'mail' FROM generate_series(1, %d)`, eventColumns, earlierJobs, otherJobs),
		settings: settings{
			"outboxes[].only":             settings{"queue": "events"},
			"outboxes[].published.column": "status", "outboxes[].published.pending": "NEW", "outboxes[].published.done": "SENT",
		},
		mapped: []string{"id", "aggregate_type", "aggregate_id", "event_type", "payload", "created_at"},
	}
	// In spatialLayout, each event creates a feature.
	spatialLayout = &layout{
		name: "spatial", table: "public.feature_outbox", migrations: migrations.Options{CreatePostGIS: true},
		setup: "ALTER TABLE feature_outbox ADD previous_routing_key text",
		insert: `, made AS (INSERT INTO $features SELECT n, 'SRID=4326;POINT(10 54)' FROM numbers)
			INSERT INTO $table ($feature_id, $feature_version, $event_type) SELECT n, 1, 'created' FROM numbers`,
		number:   "feature_id",
		settings: settings{"outboxes[].kind": "feature", "outboxes[].feature.table": "public.features"},
		mapped:   []string{"id", "feature_id", "feature_version", "event_type", "routing_key", "previous_routing_key", "previous_place", "schema_version", "created_at"},
	}
)

const (
	writingPace = 100 * time.Millisecond
	// mostUnread bounds the steady writing, so that no message is pushed out before the test has read it.
	mostUnread = streamHolds / 3
)

// application writes numbered events, one transaction after the other. So the numbers are the commit order.
type application struct {
	stop   func()
	insert string

	mu      sync.Mutex
	url     string
	conn    *pgx.Conn
	renamed map[string]string // the present names of the table and of columns
	holds   int
	written int
	read    int   // the events up to this one are stored
	err     error // of the first statement that failed
}

func (a *application) start(ctx context.Context, url string, l *layout) {
	a.url, a.insert, a.renamed = url, l.insert, map[string]string{"table": l.table}
	quit, done := make(chan struct{}), make(chan struct{})
	a.stop = func() { close(quit); <-done; a.disconnect(ctx) }
	go func() {
		defer close(done)
		for {
			select {
			case <-quit:
				return
			case <-time.After(writingPace):
			}
			a.mu.Lock()
			if a.holds == 0 && a.written < a.read+mostUnread {
				a.write(ctx, 1)
			}
			a.mu.Unlock()
		}
	}()
}

// expand replaces $table and $column by their present names.
func (a *application) expand(text string) string {
	return os.Expand(text, func(name string) string { return cmp.Or(a.renamed[name], name) })
}

// write commits events. The caller holds mu.
func (a *application) write(ctx context.Context, count int) {
	if a.err == nil && a.conn == nil {
		a.conn, a.err = pgx.Connect(ctx, a.url)
	}
	if a.err == nil {
		_, a.err = a.conn.Exec(ctx, fmt.Sprintf("WITH numbers(n) AS (SELECT generate_series(%d, %d)) %s", a.written+1, a.written+count, a.expand(a.insert)))
		a.written += count
	}
}

func (a *application) disconnect(ctx context.Context) {
	if a.conn != nil {
		_ = a.conn.Close(ctx) // no transaction is open
		a.conn = nil
	}
}

// asApplication runs do between two transactions of the application, none of which may have failed.
func (r *routine) asApplication(do func()) {
	r.app.mu.Lock()
	defer r.app.mu.Unlock()
	do()
	r.must(r.app.err)
}

// writeEvents commits events, and returns the number of the last one.
func (r *routine) writeEvents(count int) (last int) {
	r.asApplication(func() {
		r.app.write(r.Context(), count)
		last = r.app.written
	})
	return last
}

// withoutWrites stops the steady writing during do.
func (r *routine) withoutWrites(do func()) {
	r.asApplication(func() { r.app.holds++ })
	do()
	r.asApplication(func() { r.app.holds-- })
}

// whileDisconnected closes the application's connection during do.
func (r *routine) whileDisconnected(do func()) {
	r.asApplication(func() {
		r.app.disconnect(r.Context())
		do()
		r.app.url = r.URL
	})
}
