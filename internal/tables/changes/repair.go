package changes

import (
	"fmt"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// ParseKey returns the values in an aggregate id.
func (s *Shape) ParseKey(id []byte) (values []string, err error) {
	if len(s.Key) == 1 {
		return []string{string(id)}, nil
	}
	if err := pgtype.NewMap().Scan(pgtype.TextArrayOID, pgtype.TextFormatCode, id, &values); err != nil || len(values) != len(s.Key) {
		return nil, fmt.Errorf("the key of table %s has changed", s.Name)
	}
	return values, nil
}

// Repair returns the change that replaces one whose values were too large. present is the row with the key, or nil if there is none.
// key is the result of ParseKey. The action follows the table: Removed if the row is gone, and Changed if a removed row exists again. Old has
// only the key, and the geometry from before the lost change.
func (s *Shape) Repair(lost *event.Event, key []string, present decoder.Tuple) Change {
	c := Change{Action: Action(lost.EventType), Key: lost.AggregateID, New: present, Old: make(decoder.Tuple, len(s.Columns))}
	for n, i := range s.Key {
		c.Old[i] = decoder.Value{Kind: decoder.ValueText, Data: []byte(key[n])}
	}
	before := lost.Column(PreviousGeometryColumn)
	// The previous geometry is not recorded if it has not changed.
	if before == nil && c.Action == Changed {
		before = lost.Column(GeometryColumn)
	}
	if s.Geometry >= 0 {
		c.Old[s.Geometry].Kind = decoder.ValueNull
		if string(before) == Unknown { // so the row leaves every area
			c.Old[s.Geometry].Kind = decoder.ValueUnchanged
		} else if before != nil && string(before) != Absent {
			c.Old[s.Geometry] = decoder.Value{Kind: decoder.ValueText, Data: before}
		}
	}
	if present == nil {
		c.Action = Removed
	} else if c.Action == Removed {
		c.Action = Changed
	}
	return c
}
