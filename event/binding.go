package event

import "slices"

// part is a part of an Event that comes from a column. Fill checks the parts in this order. The id comes first, so that
// an error about another part can name the row.
type part uint8

const (
	partID part = iota
	partAggregateType
	partAggregateID // kind feature: the feature's id
	partEventType
	partVersion // kind feature: the feature's version
	partPayload
	partCreatedAt
	partHeaders
	partTraceparent
	partRoutingKey
	partPreviousKey
	partPreviousPlace
	partSchemaVersion
	parts // number of parts
)

// Binding maps the columns of a row to the parts of an Event. It is immutable and may be shared.
type Binding struct {
	table *Table
	// width is the number of columns in a row.
	width int
	// columns are those that were passed to BindColumns.
	columns []Column
	// at holds the index of each part's column, or -1 if the part has none.
	at      [parts]int
	name    [parts]string
	notNull [parts]bool
	// These are the type OIDs of three parts' columns.
	idOID, createdOID, payloadOID uint32
	collection                    []byte
	// keyless is set if the columns that make up a row's key cannot be read.
	keyless bool

	// absent lists the keys of Table.Optional that are unmapped.
	absent []string
	inputs []input
	// readers produce the values that are not whole columns. A part that has a reader has no entry in at and name.
	readers []reader
	filters []filter
	// shares is set if the rows with NULL as aggregate id belong to sharedAggregate.
	shares      bool
	contentType string
}

// isPlain reports whether only whole columns are read, each into a part.
func (b *Binding) isPlain() bool { return len(b.readers)+len(b.inputs) == 0 }

// Table returns the table that was bound.
func (b *Binding) Table() *Table { return b.table }

// Columns returns the columns that were bound. A row's values are in the same order. Callers must not change them.
func (b *Binding) Columns() []Column { return b.columns }

// Mapped returns the names of the columns that rows are read from.
func (b *Binding) Mapped() []string {
	var names []string
	for p, i := range b.at {
		if i >= 0 {
			names = append(names, b.name[p])
		}
	}
	for _, in := range b.inputs {
		if !slices.Contains(names, in.Name) {
			names = append(names, in.Name)
		}
	}
	return names
}

// IDColumn returns the name of the outbox id's column.
func (b *Binding) IDColumn() string { return b.name[partID] }

// CreatedAtColumn returns the name of the column that holds a row's creation time, or "" if none is mapped.
func (b *Binding) CreatedAtColumn() string { return b.name[partCreatedAt] }

// IdentifiesRows reports whether the keys of rows stay unique even if the application uses ids again. That is so if the
// id is a uuid, or if created_at is mapped and not NULL.
func (b *Binding) IdentifiesRows() bool { return b.idOID == oidUUID || b.at[partCreatedAt] >= 0 }

// ContentType returns the media type of the payload, derived from its column's type. It is empty for kind feature.
// A payload that is decoded, or is a string member of JSON, may have another: see Event.ContentType.
func (b *Binding) ContentType() string { return b.contentType }

const (
	textType   = "text/plain; charset=utf-8"
	jsonType   = "application/json"
	binaryType = "application/octet-stream"
)

func (b *Binding) payloadType() string {
	f := b.field(partPayload)
	var oid uint32
	if i := index(b.columns, f.Column); i >= 0 {
		oid = b.columns[i].TypeOID
	}
	fromJSON := isJSON(oid) || f.Path != "" || len(f.Columns) > 0
	uncut := f.Before == "" && f.After == ""
	switch {
	case f.Column == "" && f.Value == "" && len(f.Columns) == 0:
		return ""
	case f.Decode == decodeBase64:
		return binaryType
	case fromJSON && uncut:
		return jsonType
	case oid == oidBytea:
		return binaryType
	}
	return textType
}
