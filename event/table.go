package event

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Columns holds the name of the column for each part of an Event, or "" if there is none.
type Columns struct {
	ID          string
	EventType   string
	CreatedAt   string
	Traceparent string

	// For kind event.
	AggregateType string
	AggregateID   string
	Payload       string
	Version       string
	Headers       string

	// For kind feature.
	FeatureID          string
	FeatureVersion     string
	RoutingKey         string
	PreviousRoutingKey string
	PreviousPlace      string
	SchemaVersion      string
}

// DefaultColumns returns the column names that the project's migrations use. The columns for which IsDetected returns
// true may be missing from a table.
func DefaultColumns(k Kind) Columns {
	if k == KindFeature {
		return Columns{
			ID:                 "id",
			FeatureID:          "feature_id",
			FeatureVersion:     "feature_version",
			EventType:          "event_type",
			RoutingKey:         "routing_key",
			PreviousRoutingKey: "previous_routing_key",
			PreviousPlace:      "previous_place",
			SchemaVersion:      "schema_version",
			CreatedAt:          "created_at",
			Traceparent:        "traceparent",
		}
	}
	return Columns{
		ID:            "id",
		AggregateType: "aggregate_type",
		AggregateID:   "aggregate_id",
		EventType:     "event_type",
		Payload:       "payload",
		CreatedAt:     "created_at",
		Version:       "aggregate_version",
		Headers:       "headers",
		Traceparent:   "traceparent",
	}
}

// debeziumColumns returns the column names of Debezium's outbox event router, with our names for what it does not have.
func debeziumColumns() Columns {
	return Columns{
		ID:            "id",
		AggregateType: "aggregatetype",
		AggregateID:   "aggregateid",
		EventType:     "type",
		Payload:       "payload",
		Version:       "aggregate_version",
		Headers:       "headers",
		Traceparent:   "traceparent",
	}
}

// Table is an outbox as configured. It must not change while it is in use.
type Table struct {
	// Name has the form "schema.table".
	Name string
	Kind Kind
	// Columns may be left zero. The default names then apply or, if a table of kind event has Debezium's names and not the
	// default ones, Debezium's names.
	Columns Columns
	// Named lists the keys of the detected columns (see IsDetected) that the configuration names, such as "headers". The
	// table must have them. Any other detected column with its default name may be missing.
	Named []string
	// Collection is the aggregate type of all rows of kind feature.
	Collection string
	// Zone is the time zone of created_at if its column has none; nil means UTC.
	Zone *time.Location

	// Fields overrides Columns, by configuration key, such as "aggregate_id". The id, created_at and the parts that only kind feature
	// has must be whole columns.
	Fields map[string]Field
	// Headers are added to each message. They are sorted by name.
	Headers []HeaderField
	// Carried lists the columns that Event.Column returns.
	Carried []string
	// Only restricts the outbox to the rows in which each of these columns has one of its values: see Binding.Selects.
	Only map[string][]string
	// Optional lists those of aggregate_type, aggregate_id, event_type and created_at whose names are only defaults. They are
	// unmapped if the table lacks them, unless it looks as if it had lost them: it has two of the first three, or lacks just one.
	Optional []string
	// Sparse allows the table to lack just one of Optional.
	Sparse bool
	// Changes means that the rows describe changes of a table that is no outbox. Of either kind, they have the columns ID, EventType,
	// AggregateID and Payload, and Collection is their aggregate type.
	Changes bool

	// pinned holds the unmapped keys of Optional as a []string, once Binding.Pin was called.
	pinned atomic.Value
}

// Column is a column of a table that is read by SQL, with values as text. TypeOID is its type, or for a domain the
// underlying type.
type Column struct {
	Name    string
	TypeOID uint32
}

// Bind finds the table's columns in a relation of the replication stream: see BindColumns.
func (t *Table) Bind(rel *decoder.Relation) (*Binding, error) { return t.BindColumns(ColumnsOf(rel)) }

// ColumnsOf returns the columns of a relation of the replication stream.
func ColumnsOf(rel *decoder.Relation) []Column {
	cols := make([]Column, len(rel.Columns))
	for i, c := range rel.Columns {
		cols[i] = Column{Name: c.Name, TypeOID: typeOf(c)}
	}
	return cols
}

// BindColumns finds the table's columns in the result of a query. The error is a *SchemaError. Even then it returns a
// binding, which reads the columns that the table has, so that errors can name a row. A key that it produces is
// correct.
func (t *Table) BindColumns(cols []Column) (*Binding, error) {
	var wrong error
	b := &Binding{table: t, width: len(cols), columns: cols, collection: []byte(t.Collection)}
	for p := range b.at {
		b.at[p] = -1
	}

	// Every step runs even after an error, so that the binding reads as much as the table has.
	extrasErr := b.bindExtras()
	onlyErr := b.bindOnly()

	defaults := wanted(t.Kind, DefaultColumns(t.Kind))
	wants := wanted(t.Kind, t.effective(cols))
	if t.Changes {
		wants = wantedOfChanges(t.Columns)
	}
	b.absent = t.absent(wants, cols)
	for n, w := range wants {
		// A detected column may be missing without a word. One that the configuration asks for must exist, as that of an optional part does.
		if w.must == detected && t.configures(w, defaults[n].column) {
			w.must = optional
		}
		if slices.Contains(b.absent, w.key) { // the table never had it, so the part counts as unmapped
			w.column = ""
		}
		err := b.bindPart(w)
		partOfKey := w.part == partID || w.part == partCreatedAt
		if err != nil && partOfKey {
			b.keyless = true
		}
		wrong = cmp.Or(wrong, err)
	}

	// Without a column for the aggregate type, a row with NULL as aggregate id is no error: it belongs to sharedAggregate.
	b.shares = t.Kind == KindEvent && b.name[partAggregateType] == ""
	if b.shares {
		b.notNull[partAggregateID] = false
	}
	b.contentType = b.payloadType()
	return b, cmp.Or(wrong, extrasErr, onlyErr)
}

// configures reports whether the configuration says where a part comes from, instead of leaving it to the default name.
func (t *Table) configures(w want, defaultColumn string) bool {
	_, hasField := t.Fields[w.key]
	return hasField || w.column != defaultColumn || slices.Contains(t.Named, w.key)
}

// bindPart binds a part to a reader or to a whole column. It records the column's name even if the table lacks it: Event.Row stores a
// previous key under that name.
func (b *Binding) bindPart(w want) error {
	f, read := b.table.fieldOf(w, b.columns)
	if read {
		return b.addReader(reader{Field: f, part: w.part, key: "columns." + w.key}, w.refuses)
	}
	w.column = f.Column
	i, err := w.find(b.table, b.columns)
	b.at[w.part] = i
	b.name[w.part] = w.column
	b.notNull[w.part] = w.must == notNull
	if i < 0 {
		return err
	}
	switch oid := b.columns[i].TypeOID; w.part {
	case partID:
		b.idOID = oid
	case partCreatedAt:
		b.createdOID = oid
	case partPayload:
		b.payloadOID = oid
	}
	return nil
}

// effective returns the column names to look for in a table that has cols.
func (t *Table) effective(cols []Column) Columns {
	if t.Columns != (Columns{}) {
		return t.Columns
	}
	ours, theirs := DefaultColumns(t.Kind), debeziumColumns()
	if t.Kind == KindEvent && !ours.aggregateIn(cols) && theirs.aggregateIn(cols) {
		return theirs
	}
	return ours
}

// aggregateIn reports whether cols contains all columns whose names differ between the two conventions.
func (c Columns) aggregateIn(cols []Column) bool {
	return index(cols, c.AggregateType) >= 0 && index(cols, c.AggregateID) >= 0 && index(cols, c.EventType) >= 0
}

func index(cols []Column, name string) int {
	for i := range cols {
		if cols[i].Name == name {
			return i
		}
	}
	return -1
}
