package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// windowFlags are the flags that select outbox rows.
type windowFlags struct {
	since, until *string
	window       missing.Window
	unordered    bool
}

func (f *windowFlags) add(cmd *cobra.Command) {
	f.since = cmd.Flags().String("since", "", "rows created at or after this time (with its zone), or at most this long ago (2h, 7d)")
	f.until = cmd.Flags().String("until", "", "rows created before this time, or longer ago than this")
	cmd.Flags().StringVar(&f.window.FromID, "from-id", "",
		"rows from this id on, in table order (by created_at if order_by begins with the version); schema.table:id selects one of several outboxes")
	cmd.Flags().StringVar(&f.window.ToID, "to-id", "", "rows up to and including this id, in the order of --from-id")
	cmd.Flags().StringVar(&f.window.Aggregate, "aggregate", "", "rows of this aggregate, as type/id; schema.table:type/id selects one of several outboxes")
	cmd.Flags().BoolVar(&f.window.All, "all", false, "include rows older than the stream's first message")
	cmd.Flags().BoolVar(&f.unordered, "unordered", false, "publish in created_at order if the table has no order column")
}

// emptyWindowFlags returns the flags that are given without a value. A table's name without an id counts as none.
func emptyWindowFlags(cmd *cobra.Command, w missing.Window) []string {
	empty := emptyFlags(cmd, "since", "until")
	if cmd.Flags().Changed("aggregate") && w.Aggregate == "" {
		empty = append(empty, "--aggregate")
	}
	if cmd.Flags().Changed("from-id") && w.FromID == "" {
		empty = append(empty, "--from-id")
	}
	if cmd.Flags().Changed("to-id") && w.ToID == "" {
		empty = append(empty, "--to-id")
	}
	return empty
}

// chosen returns the selected window. Durations count back from now. An id or an aggregate that begins with an outbox's name and a colon selects
// that outbox. If they name different ones, that of the later outbox keeps its prefix.
func (f *windowFlags) chosen(now time.Time, outboxes []*source.Outbox) (w missing.Window, err error) {
	w = f.window
	for _, o := range outboxes {
		for _, id := range []*string{&w.FromID, &w.ToID, &w.Aggregate} {
			if rest, named := strings.CutPrefix(*id, o.Table.Name+":"); named && (w.Table == "" || w.Table == o.Table.Name) {
				w.Table, *id = o.Table.Name, rest
			}
		}
	}
	if w.Since, err = moment("since", *f.since, now); err != nil {
		return w, err
	}
	if w.Until, err = moment("until", *f.until, now); err != nil {
		return w, err
	}
	if !w.Since.IsZero() && !w.Until.IsZero() && !w.Since.Before(w.Until) {
		return w, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("--since %s is not before --until %s", *f.since, *f.until), Hint: "swap them"}
	}
	return w, nil
}

// moment reads the value of a flag as a time with its zone, or as a duration before now. For "" it returns the zero time, which sets no limit.
func moment(flag, text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if ago, err := config.ParseDuration(text); err == nil && ago > 0 {
		return now.Add(-ago), nil
	}
	if at, ok := parseTime(text); ok {
		return at, nil
	}

	// The zones of the shell, the server and the logs often differ, and a wrong guess would select other rows.
	for _, lacking := range []string{"Z", "T00:00Z"} {
		if at, ok := parseTime(strings.TrimSpace(text) + lacking); ok {
			return time.Time{}, usage(fmt.Sprintf("--%s %q needs a time zone", flag, text),
				fmt.Sprintf("write --%s %s for UTC, or put an offset such as +02:00 in place of the Z", flag, at.Format(time.RFC3339Nano)))
		}
	}
	return time.Time{}, usage(fmt.Sprintf("--%s %q is neither a time nor a duration", flag, text),
		"write a time as 2006-01-02T15:04:05Z or with an offset such as +02:00, or how long ago as 2h30m or 7d")
}

// parseTime reads a time with its zone, as RFC 3339, psql, PostgreSQL's log, git or Go write it. Of the names of zones it knows only UTC and
// GMT, because others are ambiguous.
func parseTime(text string) (time.Time, bool) {
	text = strings.ToUpper(strings.TrimSpace(text))
	for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04"} {
		for _, zone := range []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " -0700 MST", " UTC", " GMT"} {
			if at, err := time.Parse(time.DateOnly+clock+zone, text); err == nil {
				return at, true
			}
		}
	}
	return time.Time{}, false
}

// selects reports whether a flag limits the rows.
func (f *windowFlags) selects() bool {
	return *f.since+*f.until+f.window.FromID+f.window.ToID+f.window.Aggregate != ""
}

// printNoMatch says that the flags have selected no row.
func (f *windowFlags) printNoMatch(out *screen.Screen, consequence string) {
	out.Verdict(screen.Doubtful, "", "No row matches the selection, so "+consequence+".")
	if name := f.window.Aggregate; name != "" {
		out.Say("Check the type and the id, with their case: tidegate explain --aggregate %s", shquote.Word(name))
	}
}
