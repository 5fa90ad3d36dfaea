package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

const (
	costRate = 5 // events a second
	// costSettles is how long bridges run before they are counted.
	costSettles = 5 * time.Second

	costTable = `CREATE TABLE outbox (id uuid DEFAULT gen_random_uuid(), seq bigserial, aggregate_type text DEFAULT 'order', aggregate_id text,
	event_type text DEFAULT 'Placed', payload jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz) PARTITION BY RANGE (seq);
CREATE TABLE outbox_rest PARTITION OF outbox DEFAULT;
INSERT INTO outbox (aggregate_id, payload, published_at) SELECT n %% 1000, to_jsonb(n), now() FROM generate_series(1, %d) n;
CREATE UNIQUE INDEX by_order ON outbox (seq);
%s;
CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root = true);
VACUUM ANALYZE outbox`

	costConfig = `
source: {name: %[1]s, kind: %[2]s}
postgres: {url: %[3]q}
slot: {name: %[1]s, snapshot: skip}
streams: [{name: %[1]s}]
outboxes: [{table: public.outbox, subject: "%[1]s.{aggregate_id}"}]
nats: {url: %[4]q}
http: {listen: "127.0.0.1:%[5]d"}
`
)

// costSetup is a source kind, and what is done to costTable for it.
type costSetup struct{ name, kind, sql string }

var costSetups = []costSetup{{"slot", "wal", ""}, {"slot, no index", "wal", "DROP INDEX by_order"}, {"polling", "poll", ""}}

// costRun is one bridge, with a database of its own.
type costRun struct {
	costSetup
	bridge   rival
	rows     int
	database string

	idle, busy load
	delays     []float64 // ms from each insert until its message was stored
}

// measureCost counts what bridges ask of their databases. The bridges mostly wait, so all run at the same time.
func measureCost(ctx context.Context, o *options, out io.Writer) (err error) {
	if o.sources > 0 {
		return measureIdle(ctx, o, out)
	}
	e, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.close()) }()
	if err := e.buildBridge(ctx, o); err != nil {
		return err
	}
	runs, err := e.makeCostRuns(ctx, o)
	if err != nil {
		return err
	}
	group, running := errgroup.WithContext(ctx)
	for _, r := range runs {
		proc, err := r.start(e, o)
		if err != nil {
			return err
		}
		e.closers = append(e.closers, func() error { proc.kill(); return nil })
		group.Go(func() error { return r.measure(running, e, proc, o.duration) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return writeCosts(out, runs)
}

func writeCosts(out io.Writer, runs []*costRun) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "in a minute\trows\tbridge\tidle: %s\t%d events/s: %[1]s\tmean ms\tp50 ms\tp99 ms\t\n", loadColumns, costRate)
	for _, r := range runs {
		slices.Sort(r.delays)
		var sum float64
		for _, delay := range r.delays {
			sum += delay
		}
		n := len(r.delays)
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%.0f\t%.0f\t%.0f\t\n", r.name, r.rows, r.bridge.name, r.idle, r.busy, sum/float64(n), r.delays[n/2], r.delays[n*99/100])
	}
	return w.Flush()
}

func (e *environment) makeCostRuns(ctx context.Context, o *options) (runs []*costRun, err error) {
	if err := e.execIn(ctx, "postgres", "CREATE ROLE bridge LOGIN SUPERUSER; ALTER ROLE bridge SET log_min_duration_statement = 0"); err != nil {
		return nil, err
	}
	for _, rows := range []int{o.rows, 10 * o.rows} {
		template := fmt.Sprint("rows_", rows)
		if err := e.makeDatabase(ctx, template, "template0", "CREATE EXTENSION pg_stat_statements;\n"+costSchema(rows)); err != nil {
			return nil, err
		}
		for _, setup := range costSetups {
			for _, bridge := range o.bridges() {
				r := &costRun{costSetup: setup, bridge: bridge, rows: rows, database: fmt.Sprint("cost_", len(runs))}
				if err := e.makeDatabase(ctx, r.database, template, setup.sql); err != nil {
					return nil, err
				}
				runs = append(runs, r)
			}
		}
	}
	return runs, e.execIn(ctx, "postgres", "CHECKPOINT")
}

// costSchema returns the statements that create an outbox with published rows.
func costSchema(rows int) string {
	index := strings.Replace(outboxsql.PollingIndex("public.outbox", event.Field{Column: "aggregate_id"}, "seq", true), "CONCURRENTLY", "", 1)
	return fmt.Sprintf(costTable, rows, index)
}

func (e *environment) makeDatabase(ctx context.Context, name, template, script string) error {
	create := "CREATE DATABASE " + name + " TEMPLATE " + template
	if outboxsql.Major(e.sql) >= 15 {
		create += " STRATEGY file_copy"
	}
	if err := e.execIn(ctx, "postgres", create); err != nil {
		return err
	}
	return e.execIn(ctx, name, script)
}

func (e *environment) execIn(ctx context.Context, database, script string) error {
	conn, err := e.postgres.Connect(ctx, database)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for statement := range strings.SplitSeq(script, ";\n") { // VACUUM runs alone
		if _, err := conn.Exec(ctx, statement); err != nil {
			return fmt.Errorf("prepare database %s: %w", database, err)
		}
	}
	return nil
}

func (r *costRun) start(e *environment, o *options) (*process, error) {
	port, err := pgcluster.FreePort()
	if err != nil {
		return nil, err
	}
	file, url := filepath.Join(e.held.Dir(), r.database+".yaml"), strings.Replace(e.postgres.URL(r.database), "//postgres", "//bridge", 1)
	if err := os.WriteFile(file, fmt.Appendf(nil, costConfig, r.database, r.kind, url, e.natsURL, port), 0o600); err != nil {
		return nil, err
	}
	if r.kind == "poll" { // the old rows count as another relay's
		if out, err := o.command(r.bridge, "accept", "--yes", "--config", file).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("confirm the takeover of %s: %w: %s", r.database, err, out)
		}
	}
	return startProcess(e.held, r.database, o.command(r.bridge, "run", "--config", file))
}

func (r *costRun) measure(ctx context.Context, e *environment, proc *process, lasts time.Duration) error {
	conn, err := e.postgres.Connect(ctx, r.database)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	stored := func() uint64 {
		<-time.After(lookInterval)
		stream, err := e.js.Stream(ctx, r.database)
		if err != nil { // it is not created yet
			return 0
		}
		return stream.CachedInfo().State.Msgs
	}
	err = poll(ctx, "wait for a first event", proc, func() (bool, error) {
		return stored() > 0, cmp.Or(insertStamped(ctx, conn, 0), retry.Sleep(ctx, costSettles))
	})
	if err == nil {
		r.idle, err = e.loadDuring(ctx, conn, func() error { return retry.Sleep(ctx, lasts) })
	}
	before, events := stored(), during(lasts, costRate)
	if err == nil {
		r.busy, err = e.loadDuring(ctx, conn, func() error { return insertAtRandom(ctx, conn, events) })
	}
	if err == nil {
		err = poll(ctx, "wait for the events", proc, func() (bool, error) { return stored() >= before+uint64(events), nil })
	}
	if err != nil {
		return err
	}
	return r.readDelays(ctx, e, before)
}

func (r *costRun) readDelays(ctx context.Context, e *environment, after uint64) error {
	stream, err := e.js.Stream(ctx, r.database)
	if err != nil {
		return err
	}
	for seq := after + 1; seq <= stream.CachedInfo().State.LastSeq; seq++ {
		m, err := stream.GetMsg(ctx, seq)
		if err != nil {
			return err
		}
		inserted, err := strconv.ParseInt(string(m.Data), 10, 64)
		if err != nil {
			return err
		}
		r.delays = append(r.delays, m.Time.Sub(time.Unix(0, inserted)).Seconds()*1000)
	}
	return nil
}

// insertAtRandom inserts events at costRate. A steady pace could be in step with the polls.
func insertAtRandom(ctx context.Context, conn *pgx.Conn, events int) error {
	random := rand.New(rand.NewPCG(1, 1))
	for n := range events {
		pause := time.Duration(random.Int64N(int64(2 * time.Second / costRate)))
		if err := cmp.Or(retry.Sleep(ctx, pause), insertStamped(ctx, conn, n)); err != nil {
			return err
		}
	}
	return nil
}

func insertStamped(ctx context.Context, conn *pgx.Conn, aggregate int) error {
	_, err := conn.Exec(ctx, fmt.Sprintf("SET synchronous_commit = on; INSERT INTO outbox (aggregate_id, payload) VALUES (%d, '%d')", aggregate, time.Now().UnixNano()))
	return err
}
