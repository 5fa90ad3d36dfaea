package pipeline

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestReplayKeepsOnlyItsOwnSlotAndOnlyForDeletedRows(t *testing.T) {
	replaying := &publish.Checkpoint{Phase: PhaseReplay, Confirmable: 500}
	for _, c := range []struct {
		name, rows string
		found      *slot.State
		cp         *publish.Checkpoint
		want       bool
	}{
		{"the checkpoint names the new slot", "deleted", &slot.State{Confirmed: 500}, replaying, true},
		{"killed before its first checkpoint", "deleted", &slot.State{Confirmed: 900}, replaying, true},
		{"a standby's copy of the old slot", "deleted", &slot.State{Confirmed: 499}, replaying, false},
		{"killed before it dropped the lost slot", "deleted", &slot.State{Confirmed: 500, WALStatus: "lost"}, replaying, false},
		{"killed before it had a slot", "deleted", nil, replaying, false},
		{"all rows are kept", "kept", &slot.State{Confirmed: 500}, replaying, false},
		{"an initial copy", "deleted", &slot.State{Confirmed: 500}, &publish.Checkpoint{Phase: PhaseInitial}, false},
		{"no checkpoint", "deleted", &slot.State{Confirmed: 500}, nil, false},
	} {
		text := "{source: {name: app}, postgres: {url: 'postgres://localhost/app'}, streams: [{name: OUTBOX}], " +
			"outboxes: [{table: public.a}, {table: public.b, rows: " + c.rows + "}]}"
		cfg, _, err := config.Load(config.Options{File: "test", Text: text, Environ: []string{}})
		if err != nil {
			t.Fatal(err)
		}
		src, err := source.New(cfg, discard)
		if err != nil {
			t.Fatal(err)
		}
		if got := ReplayKeepsSlot(src, c.found, c.cp); got != c.want {
			t.Errorf("%s: the replay keeps its slot: %v, want %v", c.name, got, c.want)
		}
	}
}
