// Package detect finds outbox tables in a database, and proposes a configuration for them. It reads the catalog, which any role
// may do, and no rows of tables.
package detect

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/roworder"
)

// Find is a table that has the columns of an outbox.
type Find struct {
	Table   string // schema.table
	Kind    string // event or feature
	Columns event.Columns
	Default bool // the column names are recognized, and need not be configured
	OrderBy string
	Feature config.Feature // for kind feature
	HasRows bool           // according to the statistics
	// Numbering is the SQL that adds a column for the order of the rows; "" if it is not needed.
	Numbering string
	Notes     []string
}

// Outboxes returns the tables that are outboxes, and those that look like one but were not recognized. Both are sorted by name.
func Outboxes(ctx context.Context, conn *pgx.Conn) (finds []Find, skipped []Skipped, err error) {
	tables, err := read(ctx, conn)
	if err != nil {
		return nil, nil, fmt.Errorf("look for outboxes: %w", err)
	}
	for _, t := range tables {
		f := asEvent(t)
		if f == nil {
			f = asFeature(t, tables)
		}
		if f == nil {
			if t.holdsEvents() {
				skipped = append(skipped, skip(t, tables))
			}
			continue
		}
		f.order(t)
		f.remark(t)
		finds = append(finds, *f)
	}
	return finds, skipped, nil
}

// order finds the column that defines the order of the rows, unless that is the default (seq, or an integer id). If there is
// none, it proposes one.
func (f *Find) order(t *table) {
	for i, name := range roworder.Candidates("", f.Columns.ID) {
		if c := t.column(name); c != nil && (i == 0 || c.isInteger()) {
			return
		}
	}
	for _, c := range t.columns {
		if c.isInteger() && c.Counted {
			f.OrderBy = c.Name
			return
		}
	}
	f.Numbering = roworder.AddColumn(f.Table, roworder.Default, f.Columns.CreatedAt)
	f.note("No column orders its rows: new rows are published in commit order, but rows older than the slot cannot be published. To add one: " +
		f.Numbering + ";")
}

func (f *Find) remark(t *table) {
	if t.Unlogged {
		f.note("It is unlogged: its rows never reach the WAL. To publish it, run ALTER TABLE ... SET LOGGED.")
	}
	if c := t.column(f.Columns.ID); c != nil && !c.Unique {
		f.note("Column " + c.Name + " has no unique index, but events are identified by it.")
	}
	f.HasRows = t.HasRows
}

func (f *Find) note(text string) { f.Notes = append(f.Notes, text) }
