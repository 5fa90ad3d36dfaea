package router

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

func TestMarkersReachEveryFollowerAndRowsOnlyTheirOwn(t *testing.T) {
	table := changes.EventTable("public.piers", "piers", event.KindFeature)
	shape := &changes.Shape{Columns: []changes.Column{{Name: "id"}}, Key: []int{0}, Geometry: -1}
	r := newRoute(t, table, "t.{table}.{event_type}.{column:id}.{partition:16}.{feature_id}.{routing_key}")
	for _, c := range []struct {
		action    changes.Action
		key, want string
	}{
		{changes.Created, "42", "t.piers.created.42.3.42." + berlinCell},
		{changes.SnapshotBegin, "", "t.piers.snapshot_begin.$all.$all.$all.$all"},
		{changes.Existing, "foobar", "t.piers.existing.foobar.8.foobar." + berlinCell},
	} {
		change := &changes.Change{Action: c.action, Key: []byte(c.key), New: decoder.Tuple{{Kind: decoder.ValueText, Data: []byte(c.key)}}}
		var ev event.Event
		if err := changes.Binding(table).Fill(&ev, new(changes.Encoder).Encode(shape, change, event.Position{})); err != nil {
			t.Fatal(err)
		}
		if got := fill(t, r, &ev, berlin(t)).Subject; got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
