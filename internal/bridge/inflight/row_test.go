package inflight

import (
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func TestAReusedRowKeepsNothingOfItsLastEvent(t *testing.T) {
	p := newPiers(t, true, true)
	origin := pierOrigin
	origin.Late, origin.Run = event.LateRepair, "r"
	r, _ := p.build(t, ChangeRecord(p.outbox, p.reader.Read(pierChange("UO", "1 a zero", "1 b berlin"))[0], origin))
	*r = Row{
		Pub: r.Pub, Event: r.Event, geo: r.geo, left: r.left, Outbox: r.Outbox,
		Unpublishable: ErrStreamChanged, unmapped: &wholeRow{}, hasOmissions: true, Unnamed: "x", Admitted: true, Postponed: true, Screened: true,
		Owner: p, Parked: true, Unfinished: new(atomic.Int64), Stored: func(uint64, time.Time) {}, Geometry: &features.Version{}, Previous: &features.Version{},
	}
	p.pool.Put(r)
	if buffers := (&Row{Pub: r.Pub, Event: r.Event, geo: r.geo, left: r.left, kept: r.kept}); !reflect.DeepEqual(r, buffers) {
		t.Errorf("got %+v", r)
	}

	next := ChangeRecord(p.outbox, p.reader.Read(pierChange("I", "", "2 c -"))[0], Origin{})
	reused, got := p.build(t, next)
	_, want := p.build(t, next)
	if reused != r || !reflect.DeepEqual(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAParkedRowKeepsAllOfItsValuesOrNone(t *testing.T) {
	sample := moved(t, "")
	for name, tc := range map[string]struct {
		record       Record
		parked, kept bool
	}{
		"an unreadable row":                    {Record{Unreadable: ErrStreamChanged}, true, true},
		"an unreadable row that is incomplete": {Record{Omitted: outboxsql.Omitted{Size: 9, Err: ErrStreamChanged}}, true, false},
		"a row with a shortened column":        {Record{Omitted: outboxsql.Omitted{Size: 9, Mapped: true}}, false, false},
	} {
		columns, values := sample.Content()
		spare := []byte("spare")
		binding, err := sample.Outbox.Table.BindColumns(append(columns, event.Column{Name: "unmapped", TypeOID: 25}))
		noError(t, err)
		rec := tc.record
		rec.Binding = binding
		rec.Values = slices.Concat(values, decoder.Tuple{{Kind: decoder.ValueText, Data: spare}})

		r := new(Pool).Row(rec)
		clear(spare)
		_, kept := r.Content()
		if (r.Unpublishable != nil) != tc.parked || (kept != nil) != tc.kept || string(r.Event.ID) != "7" {
			t.Fatalf("%s: row %s keeps %v: %v", name, r.Event.ID, kept, r.Unpublishable)
		}
		if tc.kept && string(kept[len(kept)-1].Data) != "spare" {
			t.Errorf("%s keeps %v", name, kept)
		}
	}
}

func TestAParkedMoveAnnouncesItsDepartureOnce(t *testing.T) {
	for stored, want := range map[bool]int{false: 2, true: 1} {
		p := newPiers(t, true, true)
		r, _ := p.build(t, ChangeRecord(p.outbox, p.reader.Read(pierChange("UO", "1 a zero", "1 a berlin"))[0], pierOrigin))
		r.Pub.Begun = stored

		columns, values := r.Content()
		binding, err := p.outbox.Table.BindColumns(columns)
		noError(t, err)
		_, again := p.build(t, Record{Outbox: p.outbox, Binding: binding, Values: values, Origin: pierOrigin})
		if len(again) != want {
			t.Errorf("departure stored %t: %d messages", stored, len(again))
		}
	}
}

func TestALargeParkedRowKeepsItsOrigin(t *testing.T) {
	want := event.Event{Table: &event.Table{}, Position: pierOrigin.Position, CommittedAt: pierOrigin.CommittedAt, Late: event.LateRepair, Run: "r"}
	r := &Row{Event: want}
	r.Event.Payload = []byte("large")
	r.Pub.Size = maxKeptBody + 1
	r.Shed()
	if !reflect.DeepEqual(r.Event, want) {
		t.Errorf("got %+v", r.Event)
	}
}
