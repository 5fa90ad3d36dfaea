package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// The steps of a tenantRun that are no commands.
const (
	stepFirstStart = "first start"
	stepFirstRow   = "restart: first row"
	stepReady      = "restart: row and ready"
	stepIdle       = "idle minute"
)

// countedCommands run beside the restarted bridge.
var countedCommands = []string{"doctor", "status", "verify", "recover", "maintain"}

// measureOutboxes counts what a source with many outboxes asks of its servers. Starts and commands run in turn. Idle bridges mostly
// wait, so all of them are counted at the same time.
func measureOutboxes(ctx context.Context, o *options, say func(string, ...any), out io.Writer) (err error) {
	runs := tenantRuns(o)
	for i, r := range runs {
		if r.environment, err = prepare(ctx, o); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, r.close()) }()
		if i == 0 {
			if err := r.buildBridge(ctx, o); err != nil {
				return err
			}
		}

		if err := r.countStartsAndCommands(ctx, say); err != nil {
			return fmt.Errorf("%s: %w", r, err)
		}
	}

	if err := inEach(runs, func(r *tenantRun) error { return r.startReady(ctx) }); err != nil {
		return err
	}
	if err := retry.Sleep(ctx, costSettles); err != nil {
		return err
	}
	if err := inEach(runs, func(r *tenantRun) error { return r.countIdle(ctx) }); err != nil {
		return err
	}

	fmt.Fprintf(out, "Round trips to PostgreSQL / requests to NATS. The idle minute is scaled from %v.\n", o.duration)
	for _, kind := range o.kinds {
		if err := writeTenantRuns(out, kind, runs); err != nil {
			return err
		}
	}
	return nil
}

// tenantRuns returns a run for each source kind, size and bridge.
func tenantRuns(o *options) (runs []*tenantRun) {
	for _, kind := range o.kinds {
		for _, outboxes := range o.outboxes {
			for i, bridge := range o.bridges() {
				if i == 0 || outboxes <= o.rivalOutboxes {
					runs = append(runs, &tenantRun{options: o, kind: kind, outboxes: outboxes, bridge: i, name: bridge.name, steps: map[string]step{}})
				}
			}
		}
	}
	return runs
}

// writeTenantRuns prints a table with a column for each run of a source kind.
func writeTenantRuns(out io.Writer, kind string, runs []*tenantRun) error {
	fmt.Fprintln(out)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	line := func(name string, cell func(*tenantRun) any) {
		fmt.Fprintf(w, "%s\t", name)
		for _, r := range runs {
			if r.kind == kind {
				fmt.Fprintf(w, "%v\t", cell(r))
			}
		}
		fmt.Fprintln(w)
	}

	line(kind, func(r *tenantRun) any { return r.name })
	line("outboxes", func(r *tenantRun) any { return r.outboxes })
	for _, name := range append([]string{stepFirstStart, stepFirstRow, stepReady, stepIdle}, countedCommands...) {
		line(name, func(r *tenantRun) any { return r.steps[name] })
	}
	line("init --sql, bytes", func(r *tenantRun) any { return r.scriptBytes })
	line("bridge: peak MiB", func(r *tenantRun) any { return r.peak >> 20 })
	line("bridge: most connections", func(r *tenantRun) any { return r.ofBridge.mostConnections() })
	return w.Flush()
}
