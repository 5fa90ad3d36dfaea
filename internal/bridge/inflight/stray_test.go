package inflight

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

func TestAStrayByteParksARowUnderItsOwnIDAndAggregate(t *testing.T) {
	const stray = "\x0081"
	table := &event.Table{
		Kind: event.KindEvent, Name: "public.outbox", Columns: event.Columns{ID: "id", Payload: "doc"},
		Fields: map[string]event.Field{"aggregate_id": {Column: "doc", Path: "a"}},
	}
	binding, err := table.BindColumns([]event.Column{{Name: "unmapped", TypeOID: 25}, {Name: "id", TypeOID: 25}, {Name: "doc", TypeOID: 25}})
	noError(t, err)

	for texts, parked := range map[[3]string]bool{
		{stray, "1", `{"a":7}`}:                     false,
		{stray, "1", `{"a":7,"b":"` + stray + `"}`}: true,
		{"", stray, `{"a":7}`}:                      true,
	} {
		var values decoder.Tuple
		for _, text := range texts {
			values = append(values, decoder.Value{Kind: decoder.ValueText, Data: []byte(text)})
		}
		r := new(Pool).Row(Record{Binding: binding, Values: values})
		if (r.Unpublishable != nil) != parked || string(r.Event.ID) != texts[1] || string(r.Event.AggregateID) != "7" {
			t.Errorf("%q is row %q of %q: %v", texts, r.Event.ID, r.Event.AggregateID, r.Unpublishable)
		}
		if _, kept := r.Content(); parked && string(kept[2].Data) != texts[2] {
			t.Errorf("%q is parked as %q", texts, kept[2].Data)
		}
	}
}
