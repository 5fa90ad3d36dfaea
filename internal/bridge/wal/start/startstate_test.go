package start

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestLostSlotIsNotRecreatedSilently(t *testing.T) {
	aSlot := &slot.State{Plugin: slot.Plugin}
	at := func(phase string) *publish.Checkpoint {
		return &publish.Checkpoint{Source: "app", Phase: phase, Confirmable: 0x1000, CommittedAt: time.Unix(0, 0)}
	}
	for _, tc := range []struct {
		name       string
		slot       *slot.State
		checkpoint *publish.Checkpoint
		create     bool
		snapshot   string
		rows       int64
		want       pipeline.StartMode
		code       int
		wantText   string
		lost       bool
		replays    bool
		onLost     bool
		unordered  bool
		deletes    bool
	}{
		{name: "slot and checkpoint exist", slot: aSlot, checkpoint: at(""), create: true, want: pipeline.ModeResume},
		{name: "slot dropped", checkpoint: at(""), create: true, code: exitcode.SlotLost, wantText: "committed after 0/1000 (1970-01-01T00:00:00Z, position 00000000-0000000000000000-00000000) may be missing; public.outbox has 3 rows"},
		{name: "slot lost", slot: aSlot, lost: true, checkpoint: at(""), create: true, code: exitcode.SlotLost, wantText: "wal_removed), confirmed up to 0/900: events committed after 0/1000"},
		{name: "slot lost, no checkpoint", slot: aSlot, lost: true, create: true, code: exitcode.SlotLost, wantText: "wal_removed"},
		{name: "slot lost, to be replaced", slot: aSlot, lost: true, checkpoint: at(""), replays: true, want: pipeline.ModeReplay},
		{name: "slot lost, replaced automatically", slot: aSlot, lost: true, checkpoint: at(""), onLost: true, want: pipeline.ModeReplay},
		{name: "slot dropped, to be replaced", checkpoint: at(""), replays: true, want: pipeline.ModeReplay},
		{name: "slot dropped, not replaced automatically", checkpoint: at(""), onLost: true, code: exitcode.SlotLost, wantText: "does not exist any more"},
		{name: "replay interrupted, resumed automatically", checkpoint: at(pipeline.PhaseReplay), onLost: true, want: pipeline.ModeReplay},
		{name: "slot lost, to be replaced, no checkpoint", slot: aSlot, lost: true, replays: true, code: exitcode.SlotLost, wantText: "wal_removed"},
		{name: "slot lost during the copy", slot: aSlot, lost: true, checkpoint: at(pipeline.PhaseInitial), want: pipeline.ModeCopy},
		{name: "replay running elsewhere, or interrupted", slot: aSlot, checkpoint: at(pipeline.PhaseReplay), wantText: "a replay of this source"},
		{name: "replay interrupted before its slot", checkpoint: at(pipeline.PhaseReplay), wantText: "a replay of this source"},
		{name: "replay interrupted, resumed", slot: aSlot, checkpoint: at(pipeline.PhaseReplay), replays: true, want: pipeline.ModeReplay},
		{name: "slot and checkpoint exist, replacement allowed", slot: aSlot, checkpoint: at(""), replays: true, want: pipeline.ModeResume},
		{name: "slot dropped, rows to be published", checkpoint: at(""), create: true, snapshot: "publish", rows: 5, code: exitcode.SlotLost, wantText: "0/1000"},
		{name: "first start, empty outbox", create: true, want: pipeline.ModeCopy},
		{name: "first start, rows undecided", create: true, rows: 7, code: exitcode.Usage, wantText: "public.outbox: 7"},
		{name: "first start, rows skipped", create: true, snapshot: "skip", rows: 7, want: pipeline.ModeCreate},
		{name: "first start, rows published", create: true, snapshot: "publish", rows: 7, want: pipeline.ModeCopy},
		{name: "first start, rows published without order", create: true, snapshot: "publish", rows: 7, unordered: true, code: exitcode.Usage, wantText: "no column defines the order"},
		{name: "first start, rows without order skipped", create: true, snapshot: "skip", rows: 7, unordered: true, want: pipeline.ModeCreate},
		{name: "slot lost, to be replaced, rows without order", slot: aSlot, lost: true, checkpoint: at(""), replays: true, unordered: true, code: exitcode.Usage, wantText: "no column defines the order"},
		{name: "slot and checkpoint exist, rows without order", slot: aSlot, checkpoint: at(""), unordered: true, want: pipeline.ModeResume},
		{name: "first start, creation not allowed", create: false, code: exitcode.SlotLost, wantText: "does not exist"},
		{name: "slot created by the DBA", slot: aSlot, want: pipeline.ModeAdopt},
		{name: "slot created by the DBA, rows undecided", slot: aSlot, rows: 7, code: exitcode.Usage, wantText: "public.outbox: 7"},
		{name: "slot created by the DBA, rows skipped", slot: aSlot, snapshot: "skip", rows: 7, want: pipeline.ModeAdopt},
		{name: "slot created by the DBA, rows to be published", slot: aSlot, snapshot: "publish", rows: 7, code: exitcode.Usage, wantText: "older than slot"},
		{name: "interrupted before the slot was created", checkpoint: at(pipeline.PhaseCreating), create: true, snapshot: "skip", rows: 7, want: pipeline.ModeCreate},
		{name: "interrupted before the slot was created, empty outbox", checkpoint: at(pipeline.PhaseCreating), create: true, want: pipeline.ModeCopy},
		{name: "interrupted before the slot was created, rows undecided", checkpoint: at(pipeline.PhaseCreating), create: true, rows: 7, code: exitcode.Usage, wantText: "public.outbox: 7"},
		{name: "interrupted before the slot was created, creation not allowed", checkpoint: at(pipeline.PhaseCreating), code: exitcode.SlotLost, wantText: "does not exist"},
		{name: "interrupted after the slot was created", slot: aSlot, checkpoint: at(pipeline.PhaseCreating), rows: 7, want: pipeline.ModeAdopt},
		{name: "interrupted during the copy", slot: aSlot, checkpoint: at(pipeline.PhaseInitial), rows: 7, want: pipeline.ModeCopy},
		{name: "interrupted before the copy's slot was created", checkpoint: at(pipeline.PhaseInitial), rows: 7, want: pipeline.ModeCopy},
		{name: "interrupted during the copy, rows to be skipped now", slot: aSlot, checkpoint: at(pipeline.PhaseInitial), snapshot: "skip", rows: 7, want: pipeline.ModeAdopt},
		{name: "interrupted before the copy's slot was created, rows to be skipped now", checkpoint: at(pipeline.PhaseInitial), create: true, snapshot: "skip", rows: 7, want: pipeline.ModeCreate},
		{name: "interrupted during the copy, deleted rows", slot: aSlot, checkpoint: at(pipeline.PhaseInitial), deletes: true, rows: 7, want: pipeline.ModeCopy},
		{name: "interrupted during the copy, deleted rows and others to be skipped now", slot: aSlot, checkpoint: at(pipeline.PhaseInitial), snapshot: "skip", deletes: true, rows: 7, want: pipeline.ModeAdopt},
		{name: "interrupted before the copy's slot was created, deleted rows", checkpoint: at(pipeline.PhaseInitial), deletes: true, rows: 7, want: pipeline.ModeCopy},
		{name: "slot lost during the copy, deleted rows", slot: aSlot, lost: true, checkpoint: at(pipeline.PhaseInitial), deletes: true, code: exitcode.SlotLost, wantText: "wal_removed"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			found := startState{
				slotName: "tidegate", slot: tc.slot, checkpoint: tc.checkpoint, create: tc.create, snapshot: tc.snapshot, isReplay: tc.replays, onLost: tc.onLost, deletes: tc.deletes,
				rows: func() (int64, string, error) { return tc.rows, "public.outbox: 7", nil },
				gap:  func() string { return "public.outbox has 3 rows" },
				ordered: func(pipeline.StartMode) error {
					if tc.unordered {
						return &exitcode.Error{Code: exitcode.Usage, Err: errors.New("no column defines the order"), Hint: "add one"}
					}
					return nil
				},
			}
			if tc.lost {
				found.lost = &slot.LostError{Slot: "tidegate", Confirmed: 0x900, Reason: "wal_removed"}
			}
			got, err := found.decide()
			var coded *exitcode.Error
			var elsewhere *replayingError
			switch {
			case tc.code == 0 && tc.wantText != "":
				if !errors.As(err, &elsewhere) || !strings.Contains(err.Error(), tc.wantText) {
					t.Fatalf("got mode %d, error %v; want one that contains %q", got, err, tc.wantText)
				}
			case tc.code == 0 && (err != nil || got != tc.want):
				t.Fatalf("got mode %d, error %v; want mode %d", got, err, tc.want)
			case tc.code != 0 && (!errors.As(err, &coded) || coded.Code != tc.code || coded.Hint == "" || !strings.Contains(err.Error(), tc.wantText)):
				t.Fatalf("got mode %d, error %#v; want exit %d with %q and a hint", got, err, tc.code, tc.wantText)
			}
		})
	}
}

func TestCopiedDatabaseIsNotMistakenForALostSlot(t *testing.T) {
	original := publish.Identity{SystemID: "7", DatabaseOID: 5, Database: "app", Slot: "tidegate"}
	for _, tc := range []struct {
		name string
		here publish.Identity
		code int
	}{
		{"the same", original, exitcode.SlotLost},
		{"the same, read by a role without access to the system identifier", publish.Identity{DatabaseOID: 5, Database: "app", Slot: "tidegate"}, exitcode.SlotLost},
		{"another system", publish.Identity{SystemID: "8", DatabaseOID: 5, Database: "app", Slot: "tidegate"}, exitcode.Drift},
		{"another database", publish.Identity{SystemID: "7", DatabaseOID: 6, Database: "app", Slot: "tidegate"}, exitcode.Drift},
		{"another slot", publish.Identity{SystemID: "7", DatabaseOID: 5, Database: "app", Slot: "other"}, exitcode.Drift},
	} {
		for _, phase := range []string{"", pipeline.PhaseInitial, pipeline.PhaseCreating} {
			_, err := startState{
				slotName: "tidegate", create: true, snapshot: "publish", here: tc.here,
				checkpoint: &publish.Checkpoint{Source: "app", Identity: original, Phase: phase},
				rows:       func() (int64, string, error) { return 0, "", nil },
				gap:        func() string { return "" },
				ordered:    func(pipeline.StartMode) error { return nil },
			}.decide()
			if got := exitcode.Code(err); got != tc.code && (phase == "" || tc.code == exitcode.Drift) {
				t.Errorf("%s, phase %q: exit %d with %v, want %d", tc.name, phase, got, err, tc.code)
			}
		}
	}
}

func TestCheckpointOfAnotherHistoryIsRefused(t *testing.T) {
	me := publish.Identity{SystemID: "7", DatabaseOID: 5, Database: "app", Slot: "tidegate"}
	timelines, err := slot.ParseHistory(3, "1\t0/2000\tno recovery target specified\n2\t0/4000\tno recovery target specified\n")
	if err != nil {
		t.Fatal(err)
	}
	pos := func(timeline uint32, commit decoder.LSN) event.Position {
		return event.Position{Timeline: timeline, Commit: commit}
	}
	for _, tc := range []struct {
		name        string
		identity    publish.Identity
		w           event.Position
		confirmable decoder.LSN
		code        int
		wantText    string
	}{
		{name: "same timeline", identity: me, w: pos(3, 0x5000), confirmable: 0x5100},
		{name: "no row yet", identity: me, confirmable: 0x5100},
		{name: "promoted after the last event", identity: me, w: pos(2, 0x3fff), confirmable: 0x5100},
		{name: "promoted before the last event", identity: me, w: pos(2, 0x4000), confirmable: 0x5100, code: exitcode.Drift, wantText: "timeline 2 ended at 0/4000"},
		{name: "two promotions", identity: me, w: pos(1, 0x1fff), confirmable: 0x5100},
		{name: "two promotions, the first before the last event", identity: me, w: pos(1, 0x2100), confirmable: 0x5100, code: exitcode.Drift, wantText: "timeline 1 ended at 0/2000"},
		{name: "older timeline than published", identity: me, w: pos(4, 0x3000), confirmable: 0x5100, code: exitcode.Drift, wantText: "timeline 3"},
		{name: "backup restored", identity: me, w: pos(3, 0x9000), confirmable: 0x9100, code: exitcode.Drift, wantText: "WAL ends at 0/8000"},
		{name: "NATS restored", identity: me, w: pos(3, 0x5000), confirmable: 0x50ff, code: exitcode.NATS, wantText: "NATS has lost"},
		{name: "clone of production", identity: publish.Identity{SystemID: "8", DatabaseOID: 5, Database: "app", Slot: "tidegate"}, w: pos(3, 0x5000), confirmable: 0x5100, code: exitcode.Drift, wantText: "system 7"},
		{name: "copied database", identity: publish.Identity{SystemID: "7", DatabaseOID: 6, Database: "app", Slot: "tidegate"}, w: pos(3, 0x5000), confirmable: 0x5100, code: exitcode.Drift, wantText: "(5)"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			cp := &publish.Checkpoint{Source: "app", Identity: me, Position: tc.w, Confirmable: tc.confirmable}
			err := history.Compare(cp, &history.Server{Identity: tc.identity, Timeline: 3, WALEnd: 0x8000, Confirmed: 0x5100, History: timelines})
			if err != nil {
				err = errorpolicy.Fatal(err)
			}
			var coded *exitcode.Error
			switch {
			case tc.code == 0 && err != nil:
				t.Fatal(err)
			case tc.code != 0 && (!errors.As(err, &coded) || coded.Code != tc.code || coded.Hint == "" || !strings.Contains(err.Error(), tc.wantText)):
				t.Fatalf("got %v, want exit %d with %q and a hint", err, tc.code, tc.wantText)
			}
		})
	}
}

func TestLostSlotIsReportedWithTheSettingThatInvalidatedIt(t *testing.T) {
	for _, cp := range []*publish.Checkpoint{nil, {Source: "app"}} {
		found := startState{slot: &slot.State{}, checkpoint: cp, lost: &slot.LostError{Reason: "idle_timeout"}, gap: func() string { return "" }}
		_, err := found.decide()
		var coded *exitcode.Error
		if !errors.As(err, &coded) || !strings.Contains(coded.Hint, "idle_replication_slot_timeout") {
			t.Errorf("got %#v", err)
		}
	}
}

func TestAnEarlierAttemptDecidesOnACopyOnlyIfNothingIsPublished(t *testing.T) {
	for _, phase := range []string{pipeline.PhaseInitial, pipeline.PhaseCreating} {
		for _, hasEvents := range []bool{false, true} {
			found, err := idleStarter().readState(t.Context(), &findings{server: &slot.Server{}, stored: &publish.Checkpoint{Phase: phase}})
			if err != nil {
				t.Fatal(err)
			}
			found.create, found.hasEvents = true, hasEvents
			found.rows = func() (int64, string, error) { return 7, "public.outbox: 7", nil }

			mode, err := found.choose()
			copies := err == nil && mode == pipeline.ModeCopy
			if copies != (phase == pipeline.PhaseInitial && !hasEvents) || strings.Contains(exitcode.Hint(err), "stored twice") != hasEvents {
				t.Errorf("phase %s, events %t: got mode %d, %v", phase, hasEvents, mode, err)
			}
		}
	}
}

func TestAFailedCountIsNotTakenForAnEmptyOutbox(t *testing.T) {
	for name, found := range map[string]startState{
		"first start":  {create: true},
		"adopted slot": {slot: &slot.State{}},
	} {
		found.rows = func() (int64, string, error) { return 0, "", context.DeadlineExceeded }
		if mode, err := found.choose(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: got mode %d, %v", name, mode, err)
		}
	}
}
