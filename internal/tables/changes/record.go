package changes

import (
	"bytes"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// A change passes through the pipeline, and is parked, as a row of these text columns, which can be read without a Shape. Their names
// are stored with parked rows. The exported ones are for Event.Column.
const (
	idColumn     = "id"
	actionColumn = "action"
	keyColumn    = "key"
	bodyColumn   = "members" // of the JSON body: key, properties and unchanged

	PreviousColumn         = "previous_properties" // a JSON object
	GeometryColumn         = "geometry"            // hexadecimal EWKB, NULL, Unknown or Absent
	PreviousGeometryColumn = "previous_geometry"   // the same; also NULL if the geometry has not changed
)

// The values of a geometry column that are not a geometry.
const (
	Unknown = "?" // the change does not include the geometry
	Absent  = "-" // the table has none
)

var recordColumns = [...]string{idColumn, actionColumn, keyColumn, bodyColumn, PreviousColumn, GeometryColumn, PreviousGeometryColumn}

// EventTable returns the event.Table with which the changes of a published table are routed like outbox rows.
func EventTable(name, collection string, kind event.Kind) *event.Table {
	return &event.Table{
		Name: name, Kind: kind, Collection: collection, Changes: true,
		Columns: event.Columns{ID: idColumn, EventType: actionColumn, AggregateID: keyColumn, Payload: bodyColumn},
		Carried: []string{PreviousColumn, GeometryColumn, PreviousGeometryColumn},
	}
}

// Binding returns the binding of an EventTable to the rows of an Encoder.
func Binding(t *event.Table) *event.Binding {
	columns := make([]event.Column, len(recordColumns))
	for i, name := range recordColumns {
		columns[i] = event.Column{Name: name, TypeOID: pgtype.TextOID}
	}
	b, _ := t.BindColumns(columns) // they are the table's own
	return b
}

// Encoder turns changes into rows. It reuses its memory.
type Encoder struct {
	id, action, members, previous []byte
	row                           [len(recordColumns)]decoder.Value
}

// Encode returns the row of c, which aliases c and is valid until the next call. The position is zero for a copied row and for the
// markers of a copy. A marker needs no Shape.
func (e *Encoder) Encode(s *Shape, c *Change, at event.Position) decoder.Tuple {
	e.action = append(e.action[:0], c.Action...)
	switch {
	case !at.IsZero():
		e.id = at.AppendText(e.id[:0])
	case c.Action.IsMarker():
		e.id = append(e.id[:0], c.Action...)
	default:
		e.id = append(append(e.id[:0], "key:"...), c.Key...) // a key may equal a marker's name
	}
	now, before := s.geometries(c)
	if c.Action.IsMarker() {
		return e.rowOf(e.id, e.action, []byte(All), nil, nil, now, nil)
	}
	columns := s.Columns
	if c.columns != nil {
		columns = c.columns
	}
	key := c.Key
	if key == nil { // an empty text is a key
		key = []byte{}
	}
	e.members = s.appendMembers(e.members[:0], columns, c)
	var previous []byte
	if c.full && c.Old != nil {
		e.previous = appendObject(e.previous[:0], columns, s.Published, c.Old)
		previous = e.previous
	}
	return e.rowOf(e.id, e.action, key, e.members, previous, now, before)
}

func (e *Encoder) rowOf(values ...[]byte) decoder.Tuple {
	for i, v := range values {
		e.row[i] = decoder.Value{Kind: decoder.ValueText, Data: v}
		if v == nil {
			e.row[i].Kind = decoder.ValueNull
		}
	}
	return e.row[:]
}

var unknownGeometry, absentGeometry = []byte(Unknown), []byte(Absent)

// geometries returns the values of GeometryColumn and PreviousGeometryColumn.
// nil stands for NULL. s may be nil for a marker. Without a new row, as after a delete, now is Unknown.
func (s *Shape) geometries(c *Change) (now, before []byte) {
	if s == nil || s.Geometry < 0 {
		return absentGeometry, nil
	}
	of := func(row decoder.Tuple) []byte {
		if row == nil || unknown(row[s.Geometry]) {
			return unknownGeometry
		}
		return row[s.Geometry].Data
	}
	now = of(c.New)
	if c.Old == nil {
		return now, nil
	}
	before = of(c.Old)
	if c.New != nil && bytes.Equal(now, before) {
		return now, nil
	}
	return now, before
}

// appendMembers appends the value of bodyColumn: members of a JSON object, without its braces. A removed row has null as its properties. The
// member unchanged names the columns whose new values are unknown, and is left out if there are none.
func (s *Shape) appendMembers(dst []byte, columns []Column, c *Change) []byte {
	dst = append(dst, `"key":`...)
	if c.New == nil {
		return append(appendObject(dst, columns, s.Key, c.Old), `,"properties":null`...)
	}
	dst = appendObject(dst, columns, s.Key, c.New)
	dst = append(dst, `,"properties":`...)
	dst = appendObject(dst, columns, s.Published, c.New)
	if !slices.ContainsFunc(c.New, unknown) {
		return dst
	}
	dst = append(dst, `,"unchanged":[`...)
	for i, v := range c.New {
		if unknown(v) {
			dst = append(columns[i].appendName(dst), ',')
		}
	}
	return append(dst[:len(dst)-1], ']')
}

// appendObject appends the known values at the given indexes as a JSON object.
func appendObject(dst []byte, columns []Column, indexes []int, row decoder.Tuple) []byte {
	dst = append(dst, '{')
	for _, i := range indexes {
		if unknown(row[i]) {
			continue
		}
		dst = append(columns[i].appendName(dst), ':')
		if row[i].Kind == decoder.ValueNull {
			dst = append(dst, "null,"...)
		} else {
			dst = append(columns[i].Type.Append(dst, row[i].Data), ',')
		}
	}
	return append(bytes.TrimSuffix(dst, []byte(",")), '}')
}
