package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// idleSample is how often connections are counted, and another database writes WAL.
const idleSample = 100 * time.Millisecond

// idleGroup is a number of idle sources of one kind and program. It has its own servers, and each source has a database.
type idleGroup struct {
	*environment
	kind      string
	bridge    rival
	processes []*process

	// statements and requests are those of one source in a second.
	statements, requests float64
	// connections is the mean of one source, and mostConnections the highest number that any was seen with.
	connections     float64
	mostConnections int
}

// measureIdle counts what idle sources ask of their servers. All groups run at the same time.
func measureIdle(ctx context.Context, o *options, out io.Writer) (err error) {
	var groups []*idleGroup
	defer func() {
		for _, g := range groups {
			err = errors.Join(err, g.close())
		}
	}()
	for _, kind := range o.kinds {
		for _, bridge := range o.bridges() {
			e, err := prepare(ctx, o)
			if err != nil {
				return err
			}
			groups = append(groups, &idleGroup{environment: e, kind: kind, bridge: bridge})
		}
	}
	if err := groups[0].buildBridge(ctx, o); err != nil {
		return err
	}
	if err := inEach(groups, func(g *idleGroup) error { return g.start(ctx, o) }); err != nil {
		return err
	}
	if err := inEach(groups, func(g *idleGroup) error { return g.count(ctx, o) }); err != nil {
		return err
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "each of %d idle sources\tbridge\tconnections\tat most\tstatements/s\tNATS requests/s\t\n", o.sources)
	for _, g := range groups {
		fmt.Fprintf(w, "%s\t%s\t%.2f\t%d\t%.1f\t%.1f\t\n", g.kind, g.bridge.name, g.connections, g.mostConnections, g.statements, g.requests)
	}
	return w.Flush()
}

// inEach runs a step in all groups at the same time.
func inEach[G any](groups []G, step func(G) error) error {
	var all errgroup.Group
	for _, g := range groups {
		all.Go(func() error { return step(g) })
	}
	return all.Wait()
}

// start returns when each source has published an event, and has settled.
func (g *idleGroup) start(ctx context.Context, o *options) error {
	if err := g.execIn(ctx, "postgres", "CREATE ROLE bridge LOGIN SUPERUSER; CREATE EXTENSION pg_stat_statements; CREATE TABLE other ()"); err != nil {
		return err
	}
	if err := g.makeDatabase(ctx, "tenant", "template0", costSchema(0)); err != nil {
		return err
	}
	for i := range o.sources {
		r := costRun{costSetup: costSetup{kind: g.kind}, bridge: g.bridge, database: fmt.Sprint("tenant_", i)}
		if err := g.makeDatabase(ctx, r.database, "tenant", ""); err != nil {
			return err
		}
		proc, err := r.start(g.environment, o)
		if err != nil {
			return err
		}
		g.closers = append(g.closers, func() error { proc.kill(); return nil })
		g.processes = append(g.processes, proc)
	}
	for _, proc := range g.processes {
		if err := g.awaitEvent(ctx, proc); err != nil {
			return err
		}
	}
	return retry.Sleep(ctx, costSettles)
}

// awaitEvent inserts rows until a source has published one. Its database and its stream have the name of its process.
func (g *idleGroup) awaitEvent(ctx context.Context, proc *process) error {
	ctx, cancel := context.WithTimeout(ctx, stuck)
	defer cancel()
	conn, err := g.postgres.Connect(ctx, proc.name)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return poll(ctx, "wait for a first event", proc, func() (bool, error) {
		stream, err := g.js.Stream(ctx, proc.name)
		if err == nil && stream.CachedInfo().State.Msgs > 0 {
			return true, nil
		}
		if err := insertStamped(ctx, conn, 0); err != nil {
			return false, err
		}
		return false, retry.Sleep(ctx, idleSample)
	})
}

func (g *idleGroup) count(ctx context.Context, o *options) error {
	var requests atomic.Int64
	for _, subject := range []string{"$JS.API.>", "$KV.>"} {
		if _, err := g.conn.Subscribe(subject, func(*nats.Msg) { requests.Add(1) }); err != nil {
			return err
		}
	}
	if _, err := g.sql.Exec(ctx, "SELECT pg_stat_statements_reset()"); err != nil {
		return err
	}
	began := time.Now()
	if err := g.sampleConnections(ctx, o.duration); err != nil {
		return err
	}
	for _, proc := range g.processes {
		select {
		case <-proc.gone:
			return proc.endedEarly()
		default:
		}
	}
	sourceSeconds := float64(o.sources) * time.Since(began).Seconds()
	g.requests = float64(requests.Load()) / sourceSeconds
	const query = "SELECT sum(calls)::float8 / $1 FROM pg_stat_statements(false) WHERE userid = 'bridge'::regrole"
	return g.sql.QueryRow(ctx, query, sourceSeconds).Scan(&g.statements)
}

func (g *idleGroup) sampleConnections(ctx context.Context, lasts time.Duration) error {
	const query = `WITH written AS (INSERT INTO other DEFAULT VALUES)
		SELECT coalesce(sum(n), 0)::int, coalesce(max(n), 0)
		FROM (SELECT count(*) AS n FROM pg_stat_activity WHERE usename = 'bridge' GROUP BY datid) AS sources`
	var total, samples int
	for began := time.Now(); time.Since(began) < lasts; samples++ {
		var all, most int
		if err := g.sql.QueryRow(ctx, query).Scan(&all, &most); err != nil {
			return err
		}
		total += all
		g.mostConnections = max(g.mostConnections, most)
		if err := retry.Sleep(ctx, idleSample); err != nil {
			return err
		}
	}
	g.connections = float64(total) / float64(samples*len(g.processes))
	return nil
}
