package bucket

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// FindFeaturesEvery is the pause between two calls of WantedFeatures.Find, each of which needs a new connection.
const FindFeaturesEvery = 2 * time.Second

// AwaitsFeature reports whether a row is to be retried once its feature is found. That the table exists again does not suffice, because it
// may still be empty.
func AwaitsFeature(r *parking.Row) bool { return r.State == parking.Parked && r.LacksFeature }

// WantedFeatures holds the features that parked rows await, by the tables of their outboxes. It refers to no entry, so another
// goroutine may search for them.
type WantedFeatures map[string][]wantedFeature

type wantedFeature struct {
	row, id string
	// removed is set if the row's event says that the feature is gone. It then awaits only the table.
	removed bool
}

// Add adds the feature of a row, if the row awaits it.
func (w *WantedFeatures) Add(r *parking.Row) {
	if !AwaitsFeature(r) {
		return
	}
	if *w == nil {
		*w = WantedFeatures{}
	}
	(*w)[r.Table] = append((*w)[r.Table], wantedFeature{row: r.Name, id: r.AggregateID, removed: r.EventType == "removed"})
}

// Find returns the names of the rows that can be retried now. An error only shortens the result: the rows stay parked, with their reason.
func (w WantedFeatures) Find(ctx context.Context, src *source.Source) (names []string) {
	for table, wanted := range w {
		o := src.Outbox(table)
		if o == nil || o.Features == nil {
			continue
		}
		ids := make([]string, len(wanted))
		for i, f := range wanted {
			ids[i] = f.id
		}
		statuses, err := src.FindFeatures(ctx, o.Features, ids)
		if err != nil {
			src.Log.Debug("cannot search for the features of parked rows", "table", table, "error", err)
		}
		for i, status := range statuses {
			if status != geometry.StatusMissing || wanted[i].removed {
				names = append(names, wanted[i].row)
			}
		}
	}
	return names
}
