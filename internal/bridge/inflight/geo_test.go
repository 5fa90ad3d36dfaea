package inflight

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// moved returns a row of a feature outbox that publishes no geometry. place is its previous place; "" means NULL.
func moved(t *testing.T, place string) *Row {
	t.Helper()
	table := &event.Table{Name: "public.feature_outbox", Kind: event.KindFeature}
	var columns []event.Column
	var values decoder.Tuple
	for _, name := range []string{"id", "feature_id", "feature_version", "event_type", "routing_key", "schema_version", "created_at", "previous_place"} {
		c, v := event.Column{Name: name, TypeOID: 25}, decoder.Value{Kind: decoder.ValueText, Data: []byte("7")}
		switch name {
		case "created_at":
			c.TypeOID, v.Data = 1184, []byte("2026-11-30 22:53:39+00")
		case "previous_place":
			if c.TypeOID, v.Data = 1022, []byte(place); place == "" {
				v = decoder.Value{Kind: decoder.ValueNull}
			}
		}
		columns, values = append(columns, c), append(values, v)
	}
	b, err := table.BindColumns(columns)
	if err != nil {
		t.Fatal(err)
	}
	r := new(Pool).Row(Record{Outbox: &source.Outbox{Table: table, Places: &lookup.Table{AssumeSRID: 4326}}, Binding: b, Values: values})
	if r.Unpublishable != nil {
		t.Fatal(r.Unpublishable)
	}
	return r
}

func TestPlaceInDegreesNeedsNoServer(t *testing.T) {
	for _, srid := range []string{"4326", "0"} {
		r := moved(t, "{"+srid+",13.405,52.525,13.4,52.52,13.41,52.53}")
		if lookups := r.AddLookups(nil); len(lookups) != 0 {
			t.Errorf("SRID %s: %d look-ups", srid, len(lookups))
		}
		if was := r.FinishLookups().Previous; was == nil || was.Lon != 13.405 || was.BBox != [4]float64{13.4, 52.52, 13.41, 52.53} {
			t.Errorf("SRID %s: %+v", srid, was)
		}
	}
	if lookups := moved(t, "{25832,691000,5334000,690000,5333000,692000,5335000}").AddLookups(nil); len(lookups) != 2 {
		t.Errorf("a place in metres needs %d look-ups, want 2", len(lookups))
	}
}

func TestRowWithoutPreviousPlaceCostsNoMemory(t *testing.T) {
	r := moved(t, "")
	var batch []*lookup.Row
	if allocs := testing.AllocsPerRun(100, func() { batch = r.AddLookups(batch[:0]) }); allocs != 0 || len(batch) != 0 || r.geo != nil || r.FinishLookups() != nil {
		t.Errorf("%v allocations, %d look-ups", allocs, len(batch))
	}
}

// A parked row keeps the previous place until the message to that place is stored.
func TestParkedRowKeepsThePreviousPlaceUntilItIsPublished(t *testing.T) {
	const place = "{4326,13.405,52.525,13.4,52.52,13.41,52.53}"
	r := moved(t, place)
	r.Pub.First = r.Departure()
	for published, want := range map[bool]string{false: place, true: ""} {
		r.Pub.Begun = published
		columns, values := r.Content()
		b, err := r.Outbox.Table.BindColumns(columns)
		if err != nil {
			t.Fatal(err)
		}
		var again event.Event
		if err := b.Fill(&again, values); err != nil || string(again.PreviousPlace) != want {
			t.Errorf("published %v: previous place %q, %v", published, again.PreviousPlace, err)
		}
	}
}
