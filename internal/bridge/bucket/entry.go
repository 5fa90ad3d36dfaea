// Package bucket holds what a bridge does with the bucket of parked rows, with a slot and with polling alike: it names and reads
// entries, watches the room for them, and removes old ones. Package parking defines how they are stored.
package bucket

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// NameOf returns the name of a row in the bucket.
func NameOf(r *inflight.Row) string {
	key := string(r.Event.Key)
	if r.Event.Key == nil {
		key = r.Unnamed
	}
	return parking.NameOf(r.Outbox.Table.Name, key, r.Event.Run, r.Pub.Position)
}

// EntryOf returns the entry that identifies a row of a source. It has no state and no content yet.
func EntryOf(source string, r *inflight.Row, now time.Time) *parking.Row {
	e := &r.Event
	return &parking.Row{
		Source: source, Table: r.Outbox.Table.Name, Key: string(e.Key), Name: NameOf(r), ID: string(e.ID),
		AggregateType: string(e.AggregateType), AggregateID: string(e.AggregateID), EventType: string(e.EventType), ParkedAt: now,
	}
}
