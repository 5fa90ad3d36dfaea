// Command drain measures how fast a backlog of outbox rows is drained: by tidegate into JetStream, by pg_recvlogical into nothing,
// and, without a database, by publishing the same messages to JetStream. The contenders take turns on the same servers in one run,
// because only such results are comparable.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	if err := run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "drain:", err)
		os.Exit(1)
	}
}

// run runs the benchmark, or one of its child processes.
func run(args []string, in io.Reader, out, log io.Writer) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(args) > 0 && args[0] == childArg {
		return runChild(ctx, args[1:], in, out, log)
	}
	o, err := parse(args, log)
	if err != nil {
		return err
	}
	say := func(format string, a ...any) { fmt.Fprintf(log, format+"\n", a...) }
	if o.latency {
		return measureLatency(ctx, o, say, out)
	}
	if o.cost {
		return measureCost(ctx, o, out)
	}
	if len(o.outboxes) > 0 {
		return measureOutboxes(ctx, o, say, out)
	}
	if o.spill {
		return measureSpill(ctx, o, out)
	}
	if o.resume {
		return measureResume(ctx, o, out)
	}
	if o.inbox || o.effect {
		return measureConsumers(ctx, o, out)
	}
	if o.changes || o.copy {
		return measureTables(ctx, o, out)
	}
	r, err := measure(ctx, o, say)
	if err != nil {
		return err
	}
	if o.json {
		return r.writeJSON(out)
	}
	return r.writeText(out)
}
