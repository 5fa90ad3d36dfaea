// Command long runs the pieces of test/long.txt that have not passed for the present code. `make long` calls it in the root of the
// repository. Its arguments choose rows or pieces by name.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// suite is the name of a table of pieces, and of the target that runs them.
type suite string

const gate, soak suite = "long", "soak"

func (s suite) tablePath() string { return "test/" + string(s) + ".txt" }

// statePath returns the folder of each piece's record and log.
func (s suite) statePath() string { return "bin/" + string(s) }

func main() {
	o := options{limit: 20 * time.Minute}
	flag.BoolVar(&o.list, "list", false, "print the state of the pieces, and run none")
	flag.BoolVar(&o.again, "again", false, "also run the pieces that have passed")
	flag.BoolVar(&o.matrix, "matrix", false, "print the names of the pieces as JSON, and run none")
	flag.BoolVar(&o.soak, "soak", false, "take the pieces of "+soak.tablePath())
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
	soak                bool
	limit               time.Duration // a piece that takes longer gets a warning
}

func (o options) suite() suite {
	if o.soak {
		return soak
	}
	return gate
}

// run returns an error if it was to run pieces, and not all of them have passed for the code that is there in the end.
func run(ctx context.Context, o options, out io.Writer) error {
	pieces, err := o.suite().readTable()
	if err != nil {
		return err
	}
	if pieces, err = choose(pieces, o.names); err != nil {
		return fmt.Errorf("%w: make %s LIST=1 shows them", err, o.suite())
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
		return fmt.Errorf("interrupted: run make %s again to continue", o.suite())
	case open > 0:
		return fmt.Errorf("%d of the pieces have not passed for the present code: their logs are in %s", open, o.suite().statePath())
	}
	return nil
}

// isWanted reports whether a chosen piece has to pass. A piece with a need runs only if it is named.
func (o options) isWanted(p piece) bool { return p.needs == "" || len(o.names) > 0 }
