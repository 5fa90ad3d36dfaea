package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
)

// summarize prints a line for each piece, and the totals. It returns how many wanted pieces have not passed for the present code.
func summarize(pieces []piece, o options, out io.Writer) (open int, err error) {
	files, err := readTree()
	if err != nil {
		return 0, err
	}
	counts := map[state]int{}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "PIECE\tSTATE\tLAST PASSED AT\tTOOK\tNOTE")
	for _, p := range pieces {
		r, err := p.readRecord()
		if err != nil {
			return 0, err
		}
		s := r.stateFor(files.versionOf(p))
		counts[s]++
		if s != passed && o.isWanted(p) {
			open++
		}
		lastPass, took := "never", "-"
		if r.Passed != nil {
			lastPass = r.Passed.String()
		}
		if r.Took > 0 {
			took = r.Took.Round(time.Second).String()
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", p.name, s, lastPass, took, strings.Join(notes(p, r, o), "; "))
	}
	if err := table.Flush(); err != nil {
		return 0, err
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d stale, %d not run\n", counts[passed], counts[failed], counts[stale], counts[notRun])
	return open, nil
}

func notes(p piece, r record, o options) (all []string) {
	if r.Failed != nil {
		all = append(all, fmt.Sprintf("failed at %v: see %s", r.Failed, p.logPath()))
	}
	if r.Took > o.limit {
		all = append(all, fmt.Sprintf("WARNING: it took over %v: give %s more parts in %s", o.limit, p.row, p.suite.tablePath()))
	}
	if !o.isWanted(p) {
		all = append(all, fmt.Sprintf("needs %s: make %s PIECES=%s", p.needs, p.suite, p.name))
	}
	return all
}
