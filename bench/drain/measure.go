package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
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
	if len(list) == 0 {
		return nil
	}
	if !o.varied && !s.spatial {
		list = append(list, contender{nameRecvlogical, func(ctx context.Context, p *pass) (figures, error) { return p.recvlogical(ctx) }})
	}
	list = append(list, contender{nameRaw, func(ctx context.Context, p *pass) (figures, error) { return p.rawPublish(ctx, p.rows, o.window) }})
	if o.cluster && !o.sync {
		list = append(list, contender{nameOneByOne, func(ctx context.Context, p *pass) (figures, error) { return p.rawPublish(ctx, oneByOneRows, 1) }})
	}
	if s.spatial && !s.inWAL && !o.omits(nameBridge) { // it repeats the statement of that bridge
		list = append(list, contender{nameLookups, func(ctx context.Context, p *pass) (figures, error) { return p.lookUp(ctx) }})
	}
	return slices.DeleteFunc(list, func(c contender) bool { return o.omits(c.name) })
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
	var polling []result
	for i, s := range o.shapes {
		began := time.Now()
		b, err := e.fill(ctx, s)
		if err != nil {
			return nil, err
		}
		say("%s: wrote %d rows, %s, in %.1f s", s.name, s.rows, s.describe, time.Since(began).Seconds())
		results, err := b.race(ctx, o, contenders(s, o), say)
		if err != nil {
			return nil, err
		}
		r.add(s, results, len(o.bridgesFor(s)))
		if results, err = b.race(ctx, o, pollers(i, o), say); err != nil {
			return nil, err
		}
		polling = append(polling, results...)
		if err := e.dropSlot(ctx, backlogSlot); err != nil {
			return nil, err
		}
	}
	bridges := len(polling)
	if !o.omits(nameLoop) && !o.shapes[0].spatial {
		bridges--
	}
	r.add(shape{name: "polling", describe: "the table is read, and no slot", size: o.size}, polling, bridges)
	return r, nil
}

// buildBridge builds tidegate, unless the options name a program. Every bridge then runs from a copy of its program: Linux maps a file that
// the linker has just written in larger pieces, which can add 20 MiB to the resident memory.
func (e *environment) buildBridge(ctx context.Context, o *options) error {
	if err := e.build(ctx, &o.tidegate, "cmd/tidegate"); err != nil {
		return err
	}
	programs := []*string{&o.tidegate}
	for i := range o.rivals {
		if o.rivals[i].program != "" {
			programs = append(programs, &o.rivals[i].program)
		}
	}
	for i, program := range programs {
		copied := filepath.Join(e.held.Dir(), fmt.Sprint("tidegate-", i))
		if out, err := exec.CommandContext(ctx, "cp", *program, copied).CombinedOutput(); err != nil {
			return fmt.Errorf("copy %s: %w: %s", *program, err, out)
		}
		*program = copied
	}
	return nil
}

// build builds a package of this module and sets program to its path, unless program is set.
func (e *environment) build(ctx context.Context, program *string, pkg string) error {
	if *program != "" {
		return nil
	}
	*program = filepath.Join(e.held.Dir(), filepath.Base(pkg))
	cmd := exec.CommandContext(ctx, "go", "build", "-o", *program, "github.com/tidegate-cdc/tidegate/"+pkg)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w: %s", pkg, err, strings.TrimSpace(string(out)))
	}
	return nil
}

// race runs every contender once in every round.
func (b *backlog) race(ctx context.Context, o *options, list []contender, say func(string, ...any)) ([]result, error) {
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
			say("%s round %d: %-16s %8.0f rows/s", b.shape.name, round+1, c.name, f.RowsPerSec)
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
		Servers: o.servers(), Settings: o.describe(), varied: o.varied,
	}
}
