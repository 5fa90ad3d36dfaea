// Package changes describes published tables and the changes of their rows. It does no I/O.
package changes

import (
	"cmp"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
)

// Shape is a published table as the catalog describes it. It must not change while it is in use.
type Shape struct {
	// Name has the form "schema.table".
	Name string
	OID  uint32
	// Columns holds the key, the published columns and the geometry, each once.
	Columns []Column
	// Key and Published are indexes in Columns.
	Key, Published []int
	// Geometry is an index in Columns, or -1 if there is none.
	Geometry int
	// Only is the row filter, sorted by column.
	Only []Condition
	// Full means that the table and every partition have REPLICA IDENTITY FULL.
	Full bool
	// Unfit means that some partition may be publishable only while it is empty.
	// An insert can then make the table unpublishable without a change in the catalog, so the drift check does not cache such a shape.
	Unfit bool
	// Parts holds the OIDs of the table and its partitions.
	Parts []uint32
}

// Column is a column of a Shape. Its JSON is part of Signature.Content, so a new field must be omitted while it is empty.
type Column struct {
	Name string
	// TypeOID is pg_attribute.atttypid.
	TypeOID uint32
	Type    pgjson.Type
	// As is the column's name in messages. If it is empty, Name is used.
	As string `json:",omitempty"`
}

// appendName appends the column's name in messages as a JSON string.
func (c *Column) appendName(dst []byte) []byte {
	return pgjson.AppendString(dst, []byte(cmp.Or(c.As, c.Name)))
}

// Action is what a Change does. It is the event type of its message.
type Action string

// The actions. The last three are markers.
const (
	Created       Action = "created"
	Changed       Action = "changed"
	Removed       Action = "removed"
	Existing      Action = "existing" // copied from the table
	Truncated     Action = "truncated"
	SnapshotBegin Action = "snapshot_begin"
	SnapshotEnd   Action = "snapshot_end"
)

// IsMarker reports whether the action concerns the whole table.
func (a Action) IsMarker() bool { return a == Truncated || a == SnapshotBegin || a == SnapshotEnd }

// All is the aggregate id of a marker, and replaces the tokens of its subject that depend on a row.
const All = "$all"

// Change is one event of a table. A marker needs only its Action, and a copied row also Key and New.
type Change struct {
	Action Action
	// Key is the aggregate id. See Shape.AppendKey.
	Key []byte
	// New and Old are in the order of Shape.Columns, with decoder.ValueUnchanged where a value is unknown. Removed has only Old.
	// Created and Existing have only New.
	New, Old decoder.Tuple
	// NeedsCopy means that the row has a new key, or has entered the filter, and lacks a value, which no consumer knows under that key.
	NeedsCopy bool
	// TooLarge is why values were left unread, or nil. Such a change is parked with its key.
	TooLarge error

	// columns has the types that the values were written with. If it is nil, those of the Shape apply.
	columns []Column
	// full means that the whole old row was sent.
	full bool
}

// AppendKey appends the aggregate id of a row that is in the order of s.Columns.
func (s *Shape) AppendKey(dst []byte, row decoder.Tuple) []byte {
	return features.AppendKey(dst, row, s.Key)
}
