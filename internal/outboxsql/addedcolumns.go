package outboxsql

import (
	"errors"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// LackedColumn returns the column that an error of binding a row is about, if the row does not have it, or else "".
func LackedColumn(err error, row []event.Column) string {
	wrong, ok := errors.AsType[*event.SchemaError](err)
	if !ok || columnIndex(row, wrong.Column) >= 0 {
		return ""
	}
	return wrong.Column
}

// BindOlder binds a row that was written before columns were added to its table. row must be all the columns that it had, and its
// values need WithNulls. The result is nil if NULL in the new columns could lose something: the row's id, its payload, the value of a
// renamed column, or the whole row to a filter.
func BindOlder(t *event.Table, row, table []event.Column) *event.Binding {
	added := addedColumns(row, table)
	if len(added) == 0 {
		return nil
	}
	binding, err := t.BindColumns(slices.Concat(row, added))
	if err != nil {
		return nil
	}
	payload := binding.Field("payload")
	inRow := func(name string) bool { return columnIndex(row, name) >= 0 }
	if len(payload.Columns) > 0 && !slices.ContainsFunc(payload.Columns, inRow) {
		return nil
	}
	for _, c := range added {
		accepted, filtered := t.Only[c.Name]
		excludes := filtered && !slices.Contains(accepted, event.Null)
		if excludes || c.Name == binding.IDColumn() || c.Name == payload.Column {
			return nil
		}
	}
	return binding
}

// addedColumns returns the table's columns behind the last one of the row. PostgreSQL adds columns only at the end, and a renamed one
// keeps its place. The result is nil if they cannot be told: the table lacks the row's last column, or has another column of the row behind it.
func addedColumns(row, table []event.Column) []event.Column {
	if len(row) == 0 {
		return nil
	}
	last := columnIndex(table, row[len(row)-1].Name)
	added := table[last+1:]
	inRow := func(c event.Column) bool { return columnIndex(row, c.Name) >= 0 }
	if last < 0 || slices.ContainsFunc(added, inRow) {
		return nil
	}
	return added
}

func columnIndex(columns []event.Column, name string) int {
	return slices.IndexFunc(columns, func(c event.Column) bool { return c.Name == name })
}

// WithNulls returns values with NULL for each further column of a result of BindOlder.
func WithNulls(b *event.Binding, values decoder.Tuple) decoder.Tuple {
	values = slices.Clip(values)
	for len(values) < len(b.Columns()) {
		values = append(values, decoder.Value{Kind: decoder.ValueNull})
	}
	return values
}
