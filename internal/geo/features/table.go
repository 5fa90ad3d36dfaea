// Package features follows what the open transaction does to the rows of features tables. So an event gets the geometry that its
// own transaction has written, and not one that is written a moment later. The package reads decoded messages, and uses neither
// connections to PostgreSQL nor NATS.
package features

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/text/pgarray"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
)

// Table is a features table whose changes come with the replication stream.
type Table struct {
	Number            int // among the configured ones; part of the keys that Changes uses
	Name              string
	ID                []string // the columns of the key
	Version, Geometry string   // columns
	Properties        []string // columns
}

// Columns holds where a relation has the columns of a Table.
type Columns struct {
	*Table
	idAt                  []int
	versionAt, geometryAt int
	propertiesAt          []int
	types                 []byte // the OIDs of the properties' types, each followed by a space
	keyed                 bool   // the id is part of the replica identity: an update reveals a changed id
	full                  bool   // REPLICA IDENTITY FULL: a change brings the whole row before it
}

// identityFull is the value of a relation's replica identity when the server sends the whole row before a change.
const identityFull = 'f'

// Columns finds the table's columns in a relation. It returns false if one is missing; the look-up reports that then.
func (t *Table) Columns(rel *decoder.Relation) (Columns, bool) {
	at := func(name string) int {
		return slices.IndexFunc(rel.Columns, func(c decoder.Column) bool { return c.Name == name })
	}
	c := Columns{Table: t, versionAt: at(t.Version), geometryAt: at(t.Geometry), keyed: true, full: rel.ReplicaIdentity == identityFull}
	for _, name := range t.ID {
		i := at(name)
		c.idAt = append(c.idAt, i)
		c.keyed = c.keyed && i >= 0 && rel.Columns[i].Key
	}
	for _, name := range t.Properties {
		i := at(name)
		if i < 0 {
			return c, false
		}
		c.propertiesAt, c.types = append(c.propertiesAt, i), fmt.Appendf(c.types, "%d ", rel.Columns[i].TypeOID)
	}
	return c, c.versionAt >= 0 && c.geometryAt >= 0 && !slices.Contains(c.idAt, -1)
}

// valuesOf returns a feature's properties in the form of lookup.Row.Values. It returns false if PostgreSQL did not send one, or if
// one has a stray byte.
func (c Columns) valuesOf(row decoder.Tuple) ([]byte, bool) {
	if c.propertiesAt == nil {
		return nil, true
	}
	size := len(c.types) + len("(")
	for _, at := range c.propertiesAt {
		text := row[at].Data
		if row[at].Kind == decoder.ValueUnchanged || stray.In(text) {
			return nil, false
		}
		size += len(text) + bytes.Count(text, []byte(`"`)) + bytes.Count(text, []byte(`\`)) + len(`"",`)
	}

	values := append(append(make([]byte, 0, size), c.types...), '(')
	for _, at := range c.propertiesAt {
		if row[at].Kind != decoder.ValueNull {
			values = append(values, '"')
			for _, b := range row[at].Data {
				values = append(values, b)
				if b == '"' || b == '\\' {
					values = append(values, b)
				}
			}
			values = append(values, '"')
		}
		values = append(values, ',')
	}
	return append(values[:len(values)-1], ')'), true
}

// idOf returns a feature's id as events have it, or nil if a part of it is null. A key of several columns is written as PostgreSQL
// writes an array.
func (c Columns) idOf(row decoder.Tuple) []byte {
	if len(c.idAt) == 1 {
		return row[c.idAt[0]].Data
	}
	if slices.ContainsFunc(c.idAt, func(at int) bool { return row[at].Data == nil }) {
		return nil
	}
	return AppendKey(nil, row, c.idAt)
}

// idsOf returns the feature's ids before and after a change, nil where there was or is no row. An update reveals the id before
// only if the replica identity includes it.
func (c Columns) idsOf(m *decoder.Message) (before, after []byte) {
	if m.Kind == decoder.KindDelete || m.Kind == decoder.KindUpdate && m.OldKind != decoder.OldNone {
		before = c.idOf(m.Old)
	}
	if m.Kind != decoder.KindDelete {
		after = c.idOf(m.New)
	}
	return before, after
}

// AppendKey appends the values at the given indexes: a single one as it is, several as PostgreSQL writes an array.
func AppendKey(dst []byte, row decoder.Tuple, key []int) []byte {
	if len(key) == 1 {
		return append(dst, row[key[0]].Data...)
	}
	for n, i := range key {
		separator := byte(',')
		if n == 0 {
			separator = '{'
		}
		dst = pgarray.AppendElement(append(dst, separator), row[i].Data)
	}
	return append(dst, '}')
}
