package incident

import (
	"slices"
	"testing"
)

// NATS that was restored with its buckets shows no lost message. The slot still sends the changes after its confirmed LSN again.
func TestChangesOfTablesMayArriveTwiceAfterNATSWasRestored(t *testing.T) {
	p := Make(&State{
		Slot: Free, Divergences: []Incident{SlotAhead.Incident("")},
		Streams: []Stream{{Name: "OUTBOX"}}, Tables: []Table{{Name: "public.piers", Stream: "OUTBOX"}},
	})
	if !slices.ContainsFunc(p.Twice, func(c Cost) bool { return c.Table == "public.piers" }) {
		t.Errorf("the plan announces only %+v", p.Twice)
	}
}
