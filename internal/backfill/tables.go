package backfill

import (
	"context"
	"fmt"
	"hash/maphash"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// readTables reads the ids of all rows. Rows that are not selected are needed too: their messages are not extra.
func (r *run) readTables(ctx context.Context) error {
	for i, s := range r.found.sides {
		if err := r.readTable(ctx, i, s); err != nil {
			return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
		}
	}
	return nil
}

func (r *run) readTable(ctx context.Context, i int, s *side) error {
	counts := &r.found.Tables[i]
	older := r.Window == Window{} // only the beginning of the stream leaves rows out
	doing := "reading table " + s.Table.Name
	r.showProgress(doing, 0, 0) // a large table is sorted before its first row arrives
	var place, ordinal int64
	return readRows(ctx, r.Tx, s.keys(), s.cond.args, func(row decoder.Tuple) error {
		place++
		r.showProgress(doing, place, 0)
		id, meant := row[0].Data, string(row[2].Data) == "t"
		if row[0].Kind == decoder.ValueNull { // no message can have its id, so only a parked row can be it
			if meant {
				counts.WithoutID++
			}
			return nil
		}
		n := int64(0)
		key := s.binding.AppendKey(nil, id, row[1].Data)
		switch {
		case s.Table.PublishedAt != "" && string(row[3].Data) == "t":
			if r.Parked != nil && r.Parked(s.Table.Name, string(key)) {
				counts.Parked++
			} else {
				counts.Unpublished++
			}
		case meant:
			ordinal++
			n = ordinal
			counts.Rows++
		case older:
			counts.Older++
		}
		aggregate := uint64(0)
		if s.limited {
			r.key = event.AggregateKey(r.key[:0], s.Table.Name, row[5].Data, row[4].Data)
			aggregate = maphash.Bytes(r.rows.seed, r.key)
		}
		rank := place
		if s.order == "" {
			rank = 1 // no column shows which row of an aggregate is the newest
		}
		return r.rows.add(r.rowKey(i, undated(string(key))), key, uint64(i), uint64(n), uint64(rank), aggregate, hashID(row[4].Data))
	})
}

// selected returns the condition for the rows to which readTable gives an ordinal: those of the window that have an id.
func (s *side) selected() string {
	return s.cond.sql() + " AND " + column(s.binding.IDColumn()) + " IS NOT NULL"
}

// keys returns a SELECT of id, created_at, whether the row is selected, whether it is unpublished, the aggregate's id and, if
// needed, its type, in the table's order.
func (s *side) keys() string {
	typ, id := s.binding.AggregateColumns()
	columns := []string{s.idAndCreated(), s.cond.sql(), column(s.Table.PublishedAt) + " IS NULL", column(id)}
	if s.limited {
		columns = append(columns, column(typ))
	}
	return "SELECT " + strings.Join(columns, ", ") + " FROM " + s.name + " AS t" + s.orderBy()
}

// idAndCreated returns the columns that a row's key is made of.
func (s *side) idAndCreated() string {
	return column(s.binding.IDColumn()) + ", " + column(s.binding.CreatedAtColumn())
}

// column returns a column of the table t as SQL; NULL if none is mapped.
func column(name string) string {
	if name == "" {
		return "NULL"
	}
	return "t." + pgx.Identifier{name}.Sanitize()
}

// orderBy sorts the rows. Two reads of a snapshot must have the same order.
func (s *side) orderBy() string { return " ORDER BY " + s.by.Repeatable() }
