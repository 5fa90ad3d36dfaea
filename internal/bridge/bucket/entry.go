// Package bucket holds what a bridge does with the bucket of parked rows, with a slot and with polling alike: it names and reads
// entries, watches the room for them, and removes old ones. Package parking defines how they are stored.
package bucket

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// NameOf returns the name of a row in the bucket.
func NameOf(r *inflight.Row) string {
	if r.Event.Key == nil {
		return parking.NameOf(r.Outbox.Table.Name, r.Unnamed, r.Event.Run, r.Pub.Position)
	}
	return parking.NameOf(r.Outbox.Table.Name, r.Event.Key, r.Event.Run, r.Pub.Position)
}

// EntryOf returns the entry that identifies a row of a source. It has no state and no content yet.
func EntryOf(source string, r *inflight.Row, now time.Time) *parking.Row {
	entry := &parking.Row{Source: source, Table: r.Outbox.Table.Name, Name: NameOf(r), ParkedAt: now}
	entry.LacksFeature = instance.LacksFeature(r.Unpublishable)
	entry.Describe(&r.Event)
	return entry
}
