package inflight

import (
	"github.com/tidegate-cdc/tidegate/internal/changes"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// ChangeRecord returns the record of a change of a published table. It aliases c until Pool.Row has copied it. The origin has a
// Position or, for copied rows and their frame, a Run. The row's Content needs no Shape to be published.
func ChangeRecord(o *source.Outbox, c changes.Change, origin Origin) Record {
	return Record{Outbox: o, Origin: origin, Unreadable: c.TooLarge, change: c}
}

// IsMarker reports whether the row concerns a whole published table.
func (r *Row) IsMarker() bool {
	return r.Event.Table != nil && r.Event.Table.Changes && changes.Action(r.Event.EventType).IsMarker()
}
