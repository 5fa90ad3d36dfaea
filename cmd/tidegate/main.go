// Command tidegate streams committed outbox rows from PostgreSQL to NATS JetStream.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	_ "time/tzdata" // container images may lack time zone data, which the server's TimeZone setting needs

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// run executes a command line. The first SIGINT or SIGTERM cancels the command's context, so that it can end cleanly;
// the second ends the process at once.
func run(args []string, stdout, stderr io.Writer) int {
	ctx, restore := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer restore()
	context.AfterFunc(ctx, restore)
	stdout, stderr = screen.Guard(stdout), screen.Guard(stderr)
	root := newRootCmd()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	_, errs, _ := screen.New(stdout, stderr)
	report(errs, err, args)
	return exitcode.Code(err)
}

// untilSignal waits for work that cannot be cancelled, such as reading a pipe. If ctx ends first, the work is left to end with
// the process, so it must have nothing to clean up.
func untilSignal(ctx context.Context, work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
