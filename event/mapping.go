package event

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/jsonpath"
)

// sharedAggregate is the aggregate id of the rows that have none.
const sharedAggregate = "all"

// input is a column that readers or Table.Only use. An Event keeps its whole value.
type input struct {
	Column
	// at is the column's index in a row.
	at int
	// paths holds the paths into the column, numbered like their readers. It is nil if there are none.
	paths *pathTree
}

// reader produces a value that is not a plain column of a part.
type reader struct {
	Field
	// part is the part that gets the value. For a header or a carried column it is parts, which stands for none.
	part part
	// key is the configuration key that errors name.
	key string
	// inputs holds indexes into Binding.inputs.
	inputs []int
	// fallback is the constant or the default.
	fallback []byte
	// broken is set if the field does not fit the table.
	broken bool
}

// Field returns where the part with a configuration key such as "aggregate_id" comes from, with default names, constants and defaults
// resolved. It is zero for a part without a value.
func (b *Binding) Field(key string) Field {
	for _, w := range wanted(b.table.Kind, Columns{}) {
		if w.key != key {
			continue
		}
		f := b.field(w.part)
		if w.part == partAggregateID && b.shares && f.IsColumn() {
			f.Default = new(sharedAggregate)
		}
		return f
	}
	return Field{}
}

func (b *Binding) field(p part) Field {
	for i := range b.readers {
		if b.readers[i].part == p {
			return b.readers[i].Field
		}
	}
	if b.at[p] < 0 {
		return Field{}
	}
	return Field{Column: b.name[p]}
}

// Pin makes later bindings of the table map the same keys of Table.Optional as b, so that a column that disappears is an error. Only
// the first call for a table has an effect.
func (b *Binding) Pin() {
	if t := b.table; len(t.Optional) > 0 && t.pinned.Load() == nil {
		t.pinned.Store(b.absent)
	}
}

// absent returns the keys of t.Optional that are unmapped in a table with cols. After Binding.Pin it returns the pinned keys, regardless of
// cols. It returns none if the table looksDamaged.
func (t *Table) absent(wants []want, cols []Column) (keys []string) {
	if pinned, ok := t.pinned.Load().([]string); ok {
		return pinned
	}
	found := 0
	for _, w := range wants {
		switch {
		case !slices.Contains(t.Optional, w.key):
		case index(cols, w.column) < 0:
			keys = append(keys, w.key)
		case w.part != partCreatedAt:
			found++
		}
	}
	if looksDamaged(found, len(keys), t.Sparse) {
		return nil
	}
	return keys
}

// looksDamaged reports whether a table seems to have lost the optional columns that it lacks, rather than never to have had them.
// They then stay mapped, so that binding fails. found counts those that it has, except created_at, which any table may have.
func looksDamaged(found, lacking int, sparse bool) bool {
	if found >= 2 {
		return true
	}
	return lacking == 1 && !sparse
}

// fieldOf returns the field of a part, and whether it needs a reader. In an outbox of kind event, three parts get a constant if they are
// unmapped: the aggregate type is the table's name without its schema, the aggregate id is sharedAggregate, and the event type is "event".
func (t *Table) fieldOf(w want, cols []Column) (f Field, read bool) {
	f, given := t.Fields[w.key]
	if !given {
		f.Column = w.column
	}
	if !given && w.column == "" {
		_, name, _ := strings.Cut(t.Name, ".")
		f.Value = map[part]string{partAggregateType: cmp.Or(name, t.Name), partAggregateID: sharedAggregate, partEventType: "event"}[w.part]
		return f, f.Value != "" && t.Kind == KindEvent
	}
	if !f.IsColumn() {
		return f, true
	}
	// Headers in a bytea must be decoded. Such a column is used only if the configuration names it.
	namedHeaders := w.part == partHeaders && w.must != detected
	i := index(cols, f.Column)
	isBytea := i >= 0 && cols[i].TypeOID == oidBytea
	return f, namedHeaders && isBytea
}

// bindExtras adds the readers of Table.Headers and Table.Carried. They must be the first ones, because Event.HeaderValue and
// Event.Column find their values by index. So it adds all of them even after an error, and returns the first error.
func (b *Binding) bindExtras() (wrong error) {
	for _, h := range b.table.Headers {
		err := b.addReader(reader{Field: h.Field, part: parts, key: "headers." + h.Name}, nil)
		wrong = cmp.Or(wrong, err)
	}
	for _, name := range b.table.Carried {
		err := b.addReader(reader{Field: Field{Column: name}, part: parts, key: "subject"}, nil)
		wrong = cmp.Or(wrong, err)
	}
	return wrong
}

// addReader adds r even if it returns an error. refuses is as in want.
func (b *Binding) addReader(r reader, refuses func(uint32) string) error {
	err := b.bindReader(&r, refuses)
	r.broken = err != nil
	b.readers = append(b.readers, r)
	return err
}

// bindReader checks r, and registers the columns and the JSON path that it reads. The caller must append r to b.readers next.
// refuses may be nil. It returns why a column of a type, given by its OID, cannot be used, or "".
func (b *Binding) bindReader(r *reader, refuses func(uint32) string) error {
	if err := r.Validate(); err != nil {
		return &SchemaError{Table: b.table.Name, Reason: r.key + " " + err.Error()}
	}
	if r.part != parts && new(Event).target(r.part) == nil {
		return &SchemaError{Table: b.table.Name, Reason: r.key + " must be a whole column"}
	}
	if r.Decode != "" && r.part != partPayload {
		return &SchemaError{Table: b.table.Name, Reason: r.key + " has decode, which only columns.payload can have"}
	}

	if r.Default != nil {
		r.fallback = []byte(*r.Default)
	} else if r.Value != "" {
		r.fallback = []byte(r.Value)
	}
	if r.Path != "" {
		refuses = notJSONText
	}
	if len(r.Columns) > 0 && r.part != partAggregateID { // a JSON object takes every type
		refuses = nil
	}

	for _, name := range r.Reads() {
		n, err := b.addInput(name, r.key)
		if err != nil {
			return err
		}
		if oid := b.inputs[n].TypeOID; refuses != nil && refuses(oid) != "" {
			return &SchemaError{Table: b.table.Name, Column: name, Reason: refuses(oid) + " in " + r.key}
		}
		r.inputs = append(r.inputs, n)
	}

	if r.Path != "" {
		in := &b.inputs[r.inputs[0]]
		path, _ := jsonpath.Parse(r.Path) // it was validated
		in.paths = cmp.Or(in.paths, &pathTree{})
		in.paths.add(path, len(b.readers))
	}
	return nil
}

// addInput returns the index in b.inputs of the column that a configuration key names. It adds the column unless it is there already. key
// is used only in the error.
func (b *Binding) addInput(name, key string) (int, error) {
	at := index(b.columns, name)
	if at < 0 {
		err := &SchemaError{Table: b.table.Name, Column: name, Reason: "missing: add it, or set another name in " + key}
		if part, isPart := strings.CutPrefix(key, "columns."); isPart {
			err.MissingPart = part
		}
		return 0, err
	}
	if n := slices.IndexFunc(b.inputs, func(in input) bool { return in.at == at }); n >= 0 {
		return n, nil
	}
	b.inputs = append(b.inputs, input{Column: b.columns[at], at: at})
	return len(b.inputs) - 1, nil
}
