// Command long runs the pieces of test/long.txt that have not passed for the present code. `make long` calls it in the root of the
// repository. Its arguments choose rows or pieces by name.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const (
	tablePath = "test/long.txt"
	// statePath is the folder of each piece's record and log.
	statePath = "bin/long"
)

func main() {
	o := options{limit: 10 * time.Minute}
	flag.BoolVar(&o.list, "list", false, "print the state of the pieces, and run none")
	flag.BoolVar(&o.again, "again", false, "also run the pieces that have passed")
	flag.BoolVar(&o.matrix, "matrix", false, "print the names of the pieces as JSON, and run none")
	flag.Parse()
	o.names = flag.Args()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "long:", err)
		os.Exit(1)
	}
}

type options struct {
	names               []string // of rows or pieces; none: all
	list, again, matrix bool
	limit               time.Duration // a piece that takes longer gets a warning
}

// run returns an error if it was to run pieces, and not all of them have passed for the code that is there in the end.
func run(ctx context.Context, o options, out io.Writer) error {
	pieces, err := readTable()
	if err != nil {
		return err
	}
	if pieces, err = choose(pieces, o.names); err != nil {
		return err
	}
	if o.matrix {
		return json.NewEncoder(out).Encode(namesOf(pieces))
	}
	if !o.list {
		if err := runPieces(ctx, pieces, o, out); err != nil {
			return err
		}
	}
	open, err := summarize(pieces, o, out)
	switch {
	case err != nil, o.list:
		return err
	case ctx.Err() != nil:
		return errors.New("interrupted: run make long again to continue")
	case open > 0:
		return fmt.Errorf("%d of the pieces have not passed for the present code: their logs are in %s", open, statePath)
	}
	return nil
}

// isWanted reports whether a chosen piece has to pass. A piece with a need runs only if it is named.
func (o options) isWanted(p piece) bool { return p.needs == "" || len(o.names) > 0 }
