package inflight

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestNoPreviousGeometryIsOmittedForALimitThatWasRaised(t *testing.T) {
	limits := func(maxMsgSize, maxPayload int) Limits {
		return Limits{&publish.Stream{Subjects: []string{"geo.>"}, MaxMsgSize: maxMsgSize}, maxPayload}
	}
	// The GeoJSON of the present point has 36 bytes, and that of the previous one 42.
	formerRoom := map[int]error{
		40:  ErrStreamChanged, // only for the present geometry
		70:  nil,              // for either
		200: nil,              // for both, but not beside the previous properties
	}
	for name, former := range map[string]Limits{"max_msg_size": limits(10_000, 1<<20), "max_payload": limits(-1, 10_000)} {
		for room, want := range formerRoom {
			p := newPiers(t, true, true)
			p.outbox.Features.MaxBytes = room
			p.builder.MaxPayload = former.MaxPayload
			p.builder.ReadLimits = func(context.Context, Limits) Limits { return limits(-1, 1<<20) }

			move := pierChange("UO", "1 "+strings.Repeat("a", 300)+" berlin", "1 b zero")
			r := p.pool.Row(ChangeRecord(p.outbox, p.reader.Read(move)[0], pierOrigin))
			r.Pub.Stream = former.Stream
			err := p.builder.Build(t.Context(), []*Row{r})
			if !errors.Is(err, want) {
				t.Errorf("%s, %d bytes: got %v, want %v", name, room, err, want)
			}
			if body := string(r.Pub.Msg.Body); err == nil && strings.Count(body, `"Point"`) != 2 {
				t.Errorf("%s, %d bytes: a geometry is missing: %s", name, room, body)
			}
		}
	}
}

func TestARowIsParkedOnlyForThePresentLimitOfItsOwnStream(t *testing.T) {
	p := newPiers(t, false, true)
	streams := []*publish.Stream{{Subjects: []string{">"}, MaxMsgSize: 2000}, {Subjects: []string{">"}, MaxMsgSize: 2000}}
	large := strings.Repeat("a", 3000)
	for _, raised := range streams {
		p.builder.ReadLimits = func(_ context.Context, known Limits) Limits {
			if known.Stream == raised {
				known.Stream = &publish.Stream{Subjects: []string{">"}}
			}
			return known
		}
		var rows []*Row
		for _, s := range streams {
			r := p.pool.Row(ChangeRecord(p.outbox, p.reader.Read(pierChange("UO", "1 a -", "1 "+large+" -"))[0], pierOrigin))
			r.Pub.Stream = s
			rows = append(rows, r)
		}

		noError(t, p.builder.Build(t.Context(), rows))
		for i, r := range rows {
			previous := string(r.Event.Column(changes.PreviousColumn))
			if IsLimit(r.Unpublishable) == (r.Pub.Stream == raised) || previous != `{"name":"a"}` {
				t.Errorf("row %d, with the previous properties %s: %v", i, previous, r.Unpublishable)
			}
		}
	}
}

func TestPreviousPropertiesGiveWayToALimit(t *testing.T) {
	p := newPiers(t, false, true)
	origin := pierOrigin
	origin.Late = event.LateRepair
	shrunk := ChangeRecord(p.outbox, p.reader.Read(pierChange("UO", "1 "+strings.Repeat("a", 3000)+" -", "1 b -"))[0], origin)
	whole, _ := p.build(t, shrunk)

	r := p.pool.Row(shrunk)
	r.Pub.Stream = &publish.Stream{Subjects: []string{">"}, MaxMsgSize: 2000}
	noError(t, p.builder.Build(t.Context(), []*Row{r}))
	noError(t, r.Unpublishable)
	if m := r.Pub.Msg; !slices.Equal(m.Headers, whole.Pub.Msg.Headers) || !bytes.Contains(m.Body, []byte(`{"name":"b"},"previous":{"properties":null}`)) {
		t.Errorf("got %s", m)
	}
}

func TestAnUncoveredDepartureEndsTheSessionUnlessItsRowIsLate(t *testing.T) {
	for _, late := range []bool{false, true} {
		p := newPiers(t, true, true)
		r := p.pool.Row(ChangeRecord(p.outbox, p.reader.Read(pierChange("UO", "1 a zero", "1 a berlin"))[0], pierOrigin))
		r.Pub.Stream = &publish.Stream{Subjects: []string{"geo.piers.changed.15.>"}}
		r.Pub.OutOfOrder = late
		err := p.builder.Build(t.Context(), []*Row{r})
		if (err == nil) != late || (r.Unpublishable != nil) != late {
			t.Errorf("late %t: got %v, and for the row %v", late, err, r.Unpublishable)
		}
	}
}
