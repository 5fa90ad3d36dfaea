package outboxsql

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

const (
	// filterRows is how many of the newest rows are compared with the filter.
	filterRows = 1000
	// longRun is how many rows in a row must be left out to suggest that a filter is out of date.
	longRun = 100
	// shortRun is that number for rows whose values are new in the table.
	shortRun = 3
)

// LeftOut says how many of a table's newest rows outboxes[].only does not select.
type LeftOut struct {
	// Sampled counts the rows that were read.
	Sampled int `json:"sampled"`
	// Rows counts those that are left out.
	Rows int `json:"rows"`
	// Newest counts those that are newer than every selected row.
	Newest int `json:"newest"`
	// Stopped means that the filter seems to select no new rows.
	Stopped bool `json:"stopped"`
	// Example holds the filter's columns and their values in one of the Newest rows.
	Example string `json:"-"`
}

// filtered is a row as the filter sees it.
type filtered struct {
	selected bool
	values   string
}

// ReadLeftOut compares the newest rows with the filter. Of a large table it reads only the end, and without a filter nothing.
func ReadLeftOut(ctx context.Context, tx pgx.Tx, t *Table) (LeftOut, error) {
	if len(t.Only) == 0 {
		return LeftOut{}, nil
	}
	activity, err := ReadActivity(ctx, tx, t.Name)
	if err != nil {
		return LeftOut{}, err
	}
	recent := "true"
	if activity.Bytes > SmallTable {
		recent, err = NewestRows(ctx, tx, t)
		if err != nil {
			return LeftOut{}, err
		}
	}
	values := List(slices.Sorted(maps.Keys(t.Only)), func(name string) string {
		return Literal(name+" = ") + " || quote_nullable(left(" + Column(name) + `::text COLLATE "C", 300))`
	})
	query := fmt.Sprint("SELECT ", t.Ours(), ", concat_ws(', ', ", values, ")", t.From(), " WHERE ", recent,
		" ORDER BY ", strings.Join(t.order.Keys(), " DESC, "), " DESC LIMIT ", filterRows)
	var rows []filtered
	err = Rows(ctx, tx, query, nil, func(row decoder.Tuple) error {
		rows = append(rows, filtered{selected: IsTrue(row[0]), values: string(row[1].Data)})
		return nil
	})
	if err != nil {
		return LeftOut{}, err
	}
	return leftOutOf(rows), nil
}

// leftOutOf judges rows, the newest first. In a shared table, others' rows lie between the selected ones, so a short run of them counts only
// if its values did not occur before.
func leftOutOf(rows []filtered) LeftOut {
	run := slices.IndexFunc(rows, func(r filtered) bool { return r.selected })
	if run < 0 {
		run = len(rows)
	}
	l := LeftOut{Sampled: len(rows), Rows: run, Newest: run}
	usual := map[string]bool{}
	for _, r := range rows[run:] {
		if !r.selected {
			l.Rows++
			usual[r.values] = true
		}
	}
	if run == 0 {
		return l
	}
	l.Example = rows[0].values
	unusual := slices.DeleteFunc(slices.Clone(rows[:run]), func(r filtered) bool { return usual[r.values] })
	if len(unusual) > 0 {
		l.Example = unusual[0].values
	}
	l.Stopped = run == len(rows) || run >= longRun || len(unusual) >= shortRun
	return l
}
