// Command tidegate streams committed outbox rows from PostgreSQL to NATS JetStream.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	_ "time/tzdata" // container images may lack time zone data, which the server's TimeZone setting needs

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

// run executes a command line. The first SIGINT or SIGTERM cancels the command's context, so that it can end cleanly;
// the second ends the process at once.
func run(args []string, stdout, stderr io.Writer) int {
	ctx, restore := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer restore()
	context.AfterFunc(ctx, restore)
	stdout, stderr = guarded(stdout), guarded(stderr)
	root := newRootCmd()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	var message strings.Builder
	report(&message, err)
	fmt.Fprint(stderr, maskArguments(message.String(), args))
	return exitcode.Code(err)
}

// maskArguments masks the arguments with a secret that a message repeats, such as a URL whose flag was forgotten.
func maskArguments(message string, args []string) string {
	for _, arg := range args {
		if _, value, found := strings.Cut(arg, "="); found && strings.HasPrefix(arg, "-") {
			arg = value
		}
		if masked := config.MaskMisplaced(arg); masked != arg && config.Address(arg) != arg {
			message = strings.NewReplacer(strconv.Quote(arg), masked, arg, masked).Replace(message)
		}
	}
	return message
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

// errReported marks an error that the command has already printed in the requested format.
var errReported = errors.New("reported")

// report prints an error and, on a second line, what to do about it.
func report(w io.Writer, err error) {
	switch {
	case err == nil || errors.Is(err, errReported):
		return
	case errors.Is(err, context.Canceled):
		err = fmt.Errorf("stopped by a signal: %w", err)
	}
	fmt.Fprintf(escaped{w}, "tidegate: %s\n", pgquote.Printable(err.Error())) // the last line of a log
	if hint := exitcode.Hint(err); hint != "" {
		fmt.Fprintf(w, "  what to do: %s\n", pgquote.Printable(hint))
	}
}
