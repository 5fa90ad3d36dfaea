package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// These contenders always take part; options can add rivals.
const (
	nameBridge      = "tidegate"
	namePaths       = "two JSON paths"
	nameRecvlogical = "pg_recvlogical"
	nameRaw         = "raw publish"
	nameOneByOne    = "one by one"
)

// oneByOneRows is how many messages are published one by one: to a cluster at a distance, that takes seconds for a few thousand.
const oneByOneRows = 2000

// contender is one way to drain the backlog.
type contender struct {
	name string
	run  func(context.Context, *pass) (figures, error)
}

// contenders returns the contenders in the order of their passes. The raw publish needs the messages that the bridge before it left.
func contenders(s shape, o *options) []contender {
	list := []contender{}
	for _, r := range o.bridgesFor(s) {
		list = append(list, contender{r.name, func(ctx context.Context, p *pass) (figures, error) { return p.bridge(ctx, r) }})
	}
	if !o.varied && !s.spatial {
		list = append(list, contender{nameRecvlogical, func(ctx context.Context, p *pass) (figures, error) { return p.recvlogical(ctx) }})
	}
	list = append(list, contender{nameRaw, func(ctx context.Context, p *pass) (figures, error) { return p.rawPublish(ctx, p.rows, o.window) }})
	if o.cluster {
		list = append(list, contender{nameOneByOne, func(ctx context.Context, p *pass) (figures, error) { return p.rawPublish(ctx, oneByOneRows, 1) }})
	}
	if s.spatial {
		list = append(list, contender{nameLookups, func(ctx context.Context, p *pass) (figures, error) { return p.lookUp(ctx) }})
	}
	return list
}

// measure runs the benchmark, and reports its progress with say.
func measure(ctx context.Context, o *options, say func(string, ...any)) (_ *report, err error) {
	e, err := prepare(ctx, o)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, e.close()) }()
	if err := e.buildBridge(ctx, o); err != nil {
		return nil, err
	}
	r := newReport(o)
	if err := e.sql.QueryRow(ctx, "SELECT current_setting('server_version')").Scan(&r.Postgres); err != nil {
		return nil, err
	}
	var polling []shapeReport
	for i, s := range o.shapes {
		began := time.Now()
		b, err := e.fill(ctx, s)
		if err != nil {
			return nil, err
		}
		say("%s: wrote %d rows, %s, in %.1f s", s.name, s.rows, s.describe, time.Since(began).Seconds())
		results, err := b.race(ctx, o, say)
		if err != nil {
			return nil, err
		}
		r.add(s, results, len(o.bridgesFor(s)))
		if o.polling && !o.varied && o.tables == 1 && i == 0 && !s.spatial {
			if polling, err = b.racePolling(ctx, o, say); err != nil {
				return nil, err
			}
		}
		if err := e.dropSlot(ctx, backlogSlot); err != nil {
			return nil, err
		}
	}
	r.Shapes = append(r.Shapes, polling...)
	return r, nil
}

// buildBridge builds tidegate, unless the options name a program.
func (e *environment) buildBridge(ctx context.Context, o *options) error {
	if o.tidegate != "" {
		return nil
	}
	o.tidegate = filepath.Join(e.held.Dir(), "tidegate")
	cmd := exec.CommandContext(ctx, "go", "build", "-o", o.tidegate, "github.com/tidegate-cdc/tidegate/cmd/tidegate")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build tidegate: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// race runs every contender once in every round.
func (b *backlog) race(ctx context.Context, o *options, say func(string, ...any)) ([]result, error) {
	list := contenders(b.shape, o)
	results := make([]result, len(list))
	for round := range o.rounds {
		for i, c := range list {
			p := &pass{environment: b.env, backlog: b, options: o, round: round + 1}
			b.env.passes++
			p.slot = fmt.Sprintf("drain_%d", b.env.passes)
			f, err := c.run(ctx, p)
			if err != nil {
				return nil, fmt.Errorf("%s, shape %s, round %d: %w", c.name, b.shape.name, round+1, err)
			}
			say("%s round %d: %-14s %8.0f rows/s", b.shape.name, round+1, c.name, f.RowsPerSec)
			results[i].Name = c.name
			results[i].Rounds = append(results[i].Rounds, f)
		}
	}
	return results, nil
}

// newReport returns a report with the settings and versions of this run.
func newReport(o *options) *report {
	return &report{
		Rows: o.rows, Payload: o.payload, Aggregates: o.aggregates, Tables: o.tables, Window: o.window, Rounds: o.rounds,
		Time: time.Now().UTC().Format(time.RFC3339), CPUs: runtime.NumCPU(), Go: runtime.Version(), NATS: server.VERSION,
		Servers: o.servers(), varied: o.varied,
	}
}
