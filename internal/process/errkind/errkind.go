// Package errkind marks errors with what a caller decides by, so that none has to read their text. It serves the public packages, whose
// error types get no exported fields for that. A marked error has the same text.
package errkind

import "cmp"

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
	// Excepted marks a publication of all tables whose EXCEPT clause leaves a table out.
	Excepted
	// SnapshotTooLarge marks the refusal to export the snapshot of a new slot. Another attempt may succeed.
	SnapshotTooLarge
	// OnlyLooks marks a refused migration whose advised grants let the role see what is pending, but not apply it.
	OnlyLooks
	// Unprepared marks a table that is refused because of its replica identity or a missing grant.
	Unprepared
)

// Marks is embedded in public error types, under an unexported name. Such an error is marked in place, because a caller may assert its
// type. Other errors are wrapped.
type Marks struct {
	kinds uint64
	table string
}

func (m *Marks) own() *Marks { return m }

type markable interface {
	error
	own() *Marks
}

type wrapped struct {
	error
	Marks
}

func (w *wrapped) Unwrap() error { return w.error }

func asMarkable(err error) markable {
	if m, is := err.(markable); is { //nolint:errorlint // an error that it wraps must not change
		return m
	}
	return &wrapped{error: err}
}

// marksOf returns the marks of err, and of the errors that it wraps.
func marksOf(err error) (all Marks) {
	if m, is := err.(markable); is { //nolint:errorlint // this walks the tree
		all = *m.own()
	}
	var causes []error
	switch e := err.(type) { //nolint:errorlint // this walks the tree
	case interface{ Unwrap() error }:
		causes = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		causes = e.Unwrap()
	}
	for _, cause := range causes {
		more := marksOf(cause)
		all = Marks{all.kinds | more.kinds, cmp.Or(all.table, more.table)}
	}
	return all
}

// Mark returns err with a kind, in addition to those that it has. It may change err, so that must be new.
func (k Kind) Mark(err error) error {
	m := asMarkable(err)
	m.own().kinds |= 1 << k
	return m
}

// Is reports whether err, or an error that it wraps, has the kind.
func (k Kind) Is(err error) bool { return marksOf(err).kinds&(1<<k) != 0 }

// OnTable returns err with the name of the table that it concerns.
func OnTable(table string, err error) error {
	m := asMarkable(err)
	m.own().table = table
	return m
}

// Table returns the name that OnTable has added to err, or "".
func Table(err error) string { return marksOf(err).table }
