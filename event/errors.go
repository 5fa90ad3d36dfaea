package event

import (
	"strconv"
	"strings"
)

// SchemaError reports that a table does not fit the outbox in the configuration, for example after a schema change. It depends on
// the table's columns only, so it occurs before any row is read.
type SchemaError struct {
	Table string
	// Column is "" if the error concerns no single column.
	Column string
	Reason string
	// MissingPart is the key below columns whose column the table lacks, such as "payload", or "".
	MissingPart string
}

func (e *SchemaError) Error() string {
	if e.Column == "" {
		return "bind table " + e.Table + ": " + e.Reason
	}
	return "bind table " + e.Table + ": column " + e.Column + ": " + e.Reason
}

// PoisonError reports that a row can never be published as it is. It does not affect the other rows.
type PoisonError struct {
	Table string
	// Column is "" if the error concerns no single column.
	Column string
	// ID is the outbox id from Event.ShortID, or "" if the id itself is the problem.
	ID     string
	Reason string
}

func (e *PoisonError) Error() string {
	// The words up to the table are a format: parked rows store them, and commands cut them off.
	s := "publish row "
	if e.ID != "" {
		id := strconv.Quote(e.ID) // it may contain line breaks
		s += id[1:len(id)-1] + " "
	}
	s += "of " + e.Table + ": "
	if e.Column != "" {
		s += "column " + e.Column + ": "
	}
	return s + e.Reason
}

// ShortID returns the row's id for an error or a log. Of more than 200 bytes it returns the beginning, and an ellipsis.
func (ev *Event) ShortID() string {
	const most = 200
	if len(ev.ID) <= most {
		return string(ev.ID)
	}
	return strings.ToValidUTF8(string(ev.ID[:most]), "") + "…"
}
