package inflight

import (
	"slices"
	"sync"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

var encoders = sync.Pool{New: func() any { return new(changes.Encoder) }}

// featureSchema is the schema_version in the message of a table's feature: the default of the feature outbox, whose body it has.
var featureSchema = []byte("2")

// ChangeRecord returns the record of a change of a published table. It aliases c until Pool.Row has copied it. The origin has a
// Position or, for copied rows and their frame, a Run. The row's Content needs no Shape to be published.
func ChangeRecord(o *source.Outbox, c changes.Change, origin Origin) Record {
	return Record{Outbox: o, Origin: origin, change: c}
}

// IsMarker reports whether the row concerns a whole published table.
func (r *Row) IsMarker() bool {
	return r.isChange() && changes.Action(r.Event.EventType).IsMarker()
}

func (r *Row) isChange() bool { return r.Outbox != nil && r.Outbox.Changes != nil }

// addChangeLookups appends the look-ups that encode the geometries of a change. They read no table, so they wait for no transaction.
func (r *Row) addChangeLookups(batch []*lookup.Row) []*lookup.Row {
	r.geo.lookup.XID, r.geo.lookup.Commit = 0, 0
	r.geo.previous = emptied(r.geo.previous)
	if text := r.Event.Column(changes.GeometryColumn); string(text) == changes.Unknown || string(text) == changes.Absent {
		r.geo.feature.Status = geometry.StatusMissing
	} else {
		batch = append(batch, r.lookUpGiven(&r.geo.geoPart, text))
	}
	if text := r.Event.Column(changes.PreviousGeometryColumn); text != nil && string(text) != changes.Unknown {
		batch = append(batch, r.lookUpGiven(r.geo.previous, text))
	}
	return batch
}

// changedFeature is FinishLookups for a change. Geometries give way to properties, the previous one first.
func (r *Row) changedFeature() *geometry.Feature {
	feature := &r.geo.feature
	if r.hasPreviousGeometry() {
		feature.Previous = r.lookedUpPrevious()
	}
	r.makeRoom(len(r.Event.Payload), len(r.Event.Column(changes.PreviousColumn)))
	return feature
}

// routeWithoutPrevious fills the messages again with null as the previous properties, so that a row that fits a message can also be
// changed. It returns false if there are none, or if routing fails. r.Event is restored afterwards, so a row that is parked keeps them.
func (r *Row) routeWithoutPrevious() bool {
	whole := r.Event
	if whole.Column(changes.PreviousColumn) == nil {
		return false
	}
	defer func() { r.Event = whole }()
	columns, values := whole.Row()
	values[slices.IndexFunc(columns, func(c event.Column) bool { return c.Name == changes.PreviousColumn })].Data = []byte("null")
	binding, _ := whole.Table.BindColumns(columns) // they were bound before
	origin := Origin{Position: whole.Position, CommittedAt: whole.CommittedAt, Late: whole.Late}
	r.Event = new(Pool).Row(Record{Binding: binding, Values: values, Origin: origin}).Event
	return r.route() == nil
}
