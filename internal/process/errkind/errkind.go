// Package errkind marks errors with what a caller decides by, so that none has to read their text. It serves the public packages, whose
// error types get no new fields. A marked error has the same text, and errors.As finds the same types in it.
package errkind

import "errors"

// Kind is something that is known about an error.
type Kind int

// The kinds.
const (
	// Purged marks the loss of a stream's oldest messages, which its limits do not explain.
	Purged Kind = iota + 1
	// SubjectMissing marks a stream that lacks a subject, and that the bridge may not change.
	SubjectMissing
	// PublicationMissing marks a publication that does not exist now.
	PublicationMissing
	// FixIsSQL marks an error whose fix is nothing but statements, and perhaps a comment after them.
	FixIsSQL
	// NoReplicaIdentity marks a table whose UPDATE and DELETE would fail in a publication.
	NoReplicaIdentity
	// NoPostGIS marks a database without the extension, or the failure to create it there.
	NoPostGIS
)

// Mark returns err with a kind, in addition to those that it has.
func (k Kind) Mark(err error) error { return &marked{error: err, kind: k} }

// Is reports whether err, or an error that it wraps, has the kind.
func (k Kind) Is(err error) bool { return errors.Is(err, &marked{kind: k}) }

type marked struct {
	error
	kind Kind
}

func (e *marked) Unwrap() error { return e.error }

func (e *marked) Is(target error) bool {
	other, is := target.(*marked)
	return is && other.error == nil && other.kind == e.kind
}

// OnTable returns err with the name of the table that it concerns.
func OnTable(table string, err error) error { return &onTable{err, table} }

// Table returns the name that OnTable has added to err, or "".
func Table(err error) string {
	if e, is := errors.AsType[*onTable](err); is {
		return e.table
	}
	return ""
}

type onTable struct {
	error
	table string
}

func (e *onTable) Unwrap() error { return e.error }
