package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"text/tabwriter"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// showPolled shows the status of a source without a slot.
func showPolled(ctx context.Context, w io.Writer, cfg *config.Config, listen string, asJSON bool) error {
	src, err := source.New(cfg, slog.New(slog.DiscardHandler)) // problems are in the returned errors
	if err != nil {
		return err
	}
	st := status.ReadPolled(ctx, src, listen)
	if asJSON {
		err = printJSON(w, st)
	} else {
		err = printPolled(w, st)
	}
	if err == nil && st.Backlog == nil && st.Bridge == nil && ctx.Err() == nil {
		err = &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("neither the bridge nor PostgreSQL answers: %w", st.Err), Hint: exitcode.Hint(st.Err)}
	}
	if err == nil && st.Level.Bad() {
		err = &exitcode.Error{Code: exitcode.Found, Err: errReported}
	}
	return err
}

func printPolled(w io.Writer, st *status.Polled) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	line := lines(t)
	printLevel(line, st.Summary)
	if st.Backlog != nil {
		line("unpublished", "%s", backlogText(st.Backlog))
	} else {
		line("unpublished", "not known: %s", firstLine(st.BacklogUnknown))
	}
	if b := st.Backlog; b != nil && b.MoreNotDue {
		line("not due", "more than %d rows", b.NotDue)
	} else if b != nil && b.NotDue > 0 {
		line("not due", "%s", count(b.NotDue, "row", "rows"))
	}
	if b := st.Bridge; b != nil {
		printRole(line, b)
		line("parked", "%s", parkedCount(b))
	} else {
		line("bridge", "not reached: %s", firstLine(st.BridgeUnknown))
	}
	return t.Flush()
}
