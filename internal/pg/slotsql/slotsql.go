// Package slotsql passes a slot.Stream the ordinary connection on which its Start reads the slot's position. Without one, Start opens a
// connection of its own, which costs a dozen round trips and may exceed a connection limit. The package exists so that this is no public API.
package slotsql

import "github.com/jackc/pgx/v5"

// Field is embedded in slot.Stream, under an unexported name.
type Field struct{ sql *pgx.Conn }

func (f *Field) field() *Field { return f }

// Stream is a *slot.Stream.
type Stream interface{ field() *Field }

// Set makes the stream's Start use sql, which must be idle until Start returns. The caller still owns it, and closes it.
func Set(s Stream, sql *pgx.Conn) { s.field().sql = sql }

// Of returns the connection of Set, or nil.
func Of(s Stream) *pgx.Conn { return s.field().sql }
