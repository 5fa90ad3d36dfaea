package inflight

import (
	"context"
	"errors"
	"strings"
	"testing"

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
