package event

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Column returns the value of a column in Table.Carried as text, or nil if it is NULL.
func (ev *Event) Column(name string) []byte {
	if i := slices.Index(ev.Table.Carried, name); i >= 0 {
		return ev.HeaderValue(len(ev.Table.Headers) + i)
	}
	return nil
}

// HeaderValue returns the value of Table.Headers[i], or nil if the header is left out.
func (ev *Event) HeaderValue(i int) []byte {
	if i >= len(ev.extra) {
		return nil
	}
	return ev.extra[i]
}

// Selects reports whether Table.Only includes a row.
func (b *Binding) Selects(row decoder.Tuple) bool {
	for name, values := range b.table.Only {
		if i := index(b.columns, name); i >= 0 && !slices.Contains(values, string(row[i].Data)) {
			return false
		}
	}
	return true
}

// Field returns where the part with a configuration key such as "aggregate_id" comes from.
func (b *Binding) Field(key string) Field {
	f, ok := b.table.Fields[key]
	for _, w := range wanted(b.table.Kind, Columns{}) {
		if !ok && w.key == key && b.at[w.part] >= 0 {
			f.Column = b.name[w.part]
		}
	}
	return f
}
