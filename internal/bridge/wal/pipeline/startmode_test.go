package pipeline

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestAUsableSlotIsKept(t *testing.T) {
	replaying := &publish.Checkpoint{Phase: PhaseReplay, Confirmable: 500}
	repairing := &publish.Checkpoint{Phase: PhaseReplay, Confirmable: 500, IntactAt: 500}
	for _, c := range []struct {
		name          string
		found         *slot.State
		cp            *publish.Checkpoint
		keeps, intact bool
	}{
		{"the checkpoint names the new slot", &slot.State{Confirmed: 500}, replaying, true, false},
		{"killed before its first checkpoint", &slot.State{Confirmed: 900}, replaying, true, false},
		{"a standby's copy of the old slot", &slot.State{Confirmed: 499}, replaying, false, false},
		{"killed before it dropped the lost slot", &slot.State{Confirmed: 500, WALStatus: "lost"}, replaying, false, false},
		{"killed before it had a slot", nil, replaying, false, false},
		{"an initial copy", &slot.State{Confirmed: 500}, &publish.Checkpoint{Phase: PhaseInitial}, true, false},
		{"a bridge that streams", &slot.State{Confirmed: 500}, &publish.Checkpoint{}, false, false},
		{"no checkpoint", &slot.State{Confirmed: 500}, nil, false, false},
		{"a loss in NATS", &slot.State{Confirmed: 500}, repairing, true, true},
		{"then a restart has set the slot back", &slot.State{Confirmed: 400}, repairing, true, true},
		{"then the slot was created again", &slot.State{Confirmed: 900}, repairing, true, false},
		{"then the slot was lost", &slot.State{Confirmed: 500, WALStatus: "lost"}, repairing, false, false},
	} {
		if keeps, intact := KeepsSlot(c.found, c.cp), IsIntact(c.found, c.cp); keeps != c.keeps || intact != c.intact {
			t.Errorf("%s: the slot is kept: %t, and intact: %t", c.name, keeps, intact)
		}
	}
}
