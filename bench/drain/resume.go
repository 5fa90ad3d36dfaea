package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"
)

const (
	// resumeRows is the size of the backlog of -resume, unless -rows is given.
	resumeRows = 10_000
	// earlierRows is how many rows a bridge publishes before it is stopped.
	earlierRows = 100
)

// restart holds the moments of one start, by the clock of this machine.
type restart struct {
	started, slotTaken, firstRow, lastRow time.Time
}

// spans are the columns of the report of -resume.
var spans = []struct {
	name string
	of   func(restart) time.Duration
}{
	{"start to slot", func(r restart) time.Duration { return r.slotTaken.Sub(r.started) }},
	{"slot to first row", func(r restart) time.Duration { return r.firstRow.Sub(r.slotTaken) }},
	{"start to first row", func(r restart) time.Duration { return r.firstRow.Sub(r.started) }},
	{"start to last row", func(r restart) time.Duration { return r.lastRow.Sub(r.started) }},
}

// measureResume measures how soon a bridge that was stopped publishes the backlog that has been written since.
func measureResume(ctx context.Context, o *options, out io.Writer) (err error) {
	e, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.close()) }()
	if err := e.buildBridge(ctx, o); err != nil {
		return err
	}

	bridges := o.bridges()
	restarts := make([][]restart, len(bridges))
	for round := range o.rounds {
		for i, bridge := range bridges {
			r, err := e.resume(ctx, o, bridge)
			if err != nil {
				return fmt.Errorf("%s, round %d: %w", bridge.name, round+1, err)
			}
			restarts[i] = append(restarts[i], r)
		}
	}

	fmt.Fprintf(out, "Resuming a backlog of %d rows, 100 a transaction; %d rounds, in turn. %s\n", o.rows, o.rounds, o.describe())
	return writeRestarts(out, bridges, restarts)
}

// resume is one turn. The bridge first publishes a few rows and is stopped, so that NATS has its checkpoint and records.
func (e *environment) resume(ctx context.Context, o *options, bridge rival) (r restart, err error) {
	s := shape{perTx: 100, size: o.size}
	s.rows = earlierRows
	b, err := e.fill(ctx, s)
	if err != nil {
		return r, err
	}
	if err := e.emptyStream(ctx); err != nil {
		return r, err
	}
	p := &pass{environment: e, backlog: b, options: o, slot: backlogSlot}
	if _, err := p.publishFrom(ctx, bridge, 1); err != nil {
		return r, err
	}

	b.rows += o.rows
	if err := e.addRows(ctx, earlierRows+1, b.rows, s); err != nil {
		return r, err
	}
	if err := b.check(ctx); err != nil {
		return r, err
	}
	if r, err = p.publishFrom(ctx, bridge, earlierRows+1); err != nil {
		return r, err
	}
	return r, e.dropSlot(ctx, p.slot)
}

// publishFrom runs a bridge until the stream has all rows. first is the stream sequence of the first row that it has to publish.
func (p *pass) publishFrom(ctx context.Context, bridge rival, first uint64) (r restart, err error) {
	cmd, err := p.bridgeCommand(bridge)
	if err != nil {
		return r, err
	}
	r.started = time.Now()
	proc, err := startProcess(p.held, bridge.name, cmd)
	if err != nil {
		return r, err
	}
	defer proc.kill()
	if _, r.slotTaken, err = p.awaitWalsender(ctx, p.slot, proc); err != nil {
		return r, err
	}
	if _, err := p.watchBridge(ctx, proc); err != nil {
		return r, err
	}

	stream, err := p.js.Stream(ctx, streamName)
	if err != nil {
		return r, fmt.Errorf("look at stream: %w", err)
	}
	m, err := stream.GetMsg(ctx, first)
	if err != nil {
		return r, fmt.Errorf("read the first row: %w", err)
	}
	r.firstRow, r.lastRow = m.Time, stream.CachedInfo().State.LastTime
	return r, proc.stop()
}

// writeRestarts prints the milliseconds of each bridge, and the ratios of the first bridge to the others, round by round.
func writeRestarts(out io.Writer, bridges []rival, restarts [][]restart) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "ms\t")
	for _, span := range spans {
		fmt.Fprintf(w, "%s\t", span.name)
	}
	fmt.Fprintln(w)

	for i, bridge := range bridges {
		fmt.Fprintf(w, "%s\t", bridge.name)
		for _, span := range spans {
			var took []float64
			for _, r := range restarts[i] {
				took = append(took, span.of(r).Seconds()*1000)
			}
			fmt.Fprintf(w, "%s\t", ranged(0, took))
		}
		fmt.Fprintln(w)
	}

	for i := 1; i < len(bridges); i++ {
		fmt.Fprintf(w, "%s / %s\t", bridges[0].name, bridges[i].name)
		for _, span := range spans {
			var ratios []float64
			for round, r := range restarts[i] {
				ratios = append(ratios, span.of(restarts[0][round]).Seconds()/span.of(r).Seconds())
			}
			fmt.Fprintf(w, "%s\t", ranged(2, ratios))
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}
