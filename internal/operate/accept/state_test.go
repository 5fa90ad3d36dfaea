package accept

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestEachDisagreementHasItsIncidentAndItsGap(t *testing.T) {
	type outcome struct {
		phase incident.Phase
		kind  incident.Kind
		cause missing.Cause
		floor uint64
		// rival means that a holder of the slot is not the streaming bridge.
		rival bool
	}
	ahead := func(s *history.Server) { s.Confirmed++ }
	replaced := func(s *history.Server) { s.Identity.DatabaseOID++ }
	for _, c := range []struct {
		name, phase string
		change      func(*history.Server)
		want        outcome
	}{
		{"nothing", "", func(*history.Server) {}, outcome{}},
		{"the slot is ahead", "", ahead, outcome{kind: incident.SlotAhead, cause: missing.SlotAhead, floor: 7}},
		{"that of a replay is", pipeline.PhaseReplay, ahead, outcome{phase: incident.Replaying, rival: true}},
		{"that of a first start is", "initial", ahead, outcome{phase: incident.FirstStart, rival: true}},
		{"a restore", "", func(s *history.Server) { s.WALEnd = 40 }, outcome{kind: incident.HistoryDiverged}},
		{"another database", "", replaced, outcome{kind: incident.OtherDatabase, cause: missing.Replaced, rival: true}},
		{
			"another slot that is ahead", "", func(s *history.Server) { s.Identity.Slot, s.Confirmed = "new", 60 },
			outcome{kind: incident.OtherDatabase, cause: missing.SlotAhead, floor: 7, rival: true},
		},
	} {
		cp, srv := agreeing()
		cp.Phase = c.phase
		c.change(srv)
		a := ofOneOutbox()
		a.State.Slot = incident.Held
		a.setCheckpoint(cp, srv)
		a.compareCheckpoint(cp, srv)

		got := outcome{phase: a.State.Phase, rival: a.State.Rival != ""}
		for _, i := range a.State.Divergences {
			got.kind += i.Kind
		}
		if gap := gapAfter(cp, srv, false); gap != nil {
			got.cause, got.floor = gap.Why, gap.Floor
		}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestEveryFindingLeadsToAnIncident(t *testing.T) {
	cp, srv := agreeing()
	incidents := func(cp *publish.Checkpoint, streams []history.Stream, drifted *history.Finding) (kinds []string) {
		a := ofOneOutbox()
		a.Plan = &history.Plan{Findings: make([]history.Finding, 1)}
		a.setDivergences(cp, srv, streams, drifted)
		for _, i := range a.State.Divergences {
			kinds = append(kinds, string(i.Kind)+i.Stream)
		}
		return kinds
	}

	lost := &publish.LostError{}
	streams := []history.Stream{{Name: "A"}, {Name: "B", Lost: lost}, {Name: "C", Lost: lost}, {Name: publish.ParkedStream, Lost: lost}}
	want := []string{"checkpoint_lost", "stream_lostB", "stream_lostC", "bucket_lost", "publication_altered"}
	if got := incidents(nil, streams, &history.Finding{}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := incidents(cp, nil, nil); !slices.Equal(got, []string{"history_diverged"}) {
		t.Errorf("a finding without another cause gives %v", got)
	}
}

func TestTheFreshCheckpointOfAnotherSlotIsNotTakenOver(t *testing.T) {
	cp, srv := agreeing()
	srv.Identity.Slot = "other"
	for age, refused := range map[time.Duration]bool{30 * time.Second: true, -30 * time.Second: true, time.Hour: false} {
		if err := ofOneOutbox().checkAbandoned(cp, srv, cp.WrittenAt.Add(age)); (err != nil) != refused {
			t.Errorf("after %v: %v", age, err)
		}
	}
	if (&Acceptance{}).holdsFor(cp) || (&Acceptance{oldCheckpoint: cp}).holdsFor(nil) || !(&Acceptance{}).holdsFor(nil) {
		t.Error("a checkpoint that came or went since the plan is not told from none")
	}
}

func TestAFirstStartUnderWayIsNotTakenForAnotherDatabase(t *testing.T) {
	cp, srv := agreeing()
	cp.Identity = publish.Identity{}
	err := ofOneOutbox().checkAbandoned(cp, srv, cp.WrittenAt)
	if exitcode.Code(err) != exitcode.Usage || strings.Contains(exitcode.Hint(err), "source.name") {
		t.Errorf("got %v, with the hint %q", err, exitcode.Hint(err))
	}
}

func TestWithoutASlotThePlanGoesOnFromWALThatWasPublishedAndExists(t *testing.T) {
	for end, want := range map[decoder.LSN]decoder.LSN{100: 50, 30: 30} {
		cp, srv := agreeing()
		srv.Confirmed, srv.WALEnd = 0, end
		ofOneOutbox().assumeConfirmed(cp, srv)
		if srv.Confirmed != want {
			t.Errorf("the WAL ends at %s: got %s, want %s", end, srv.Confirmed, want)
		}
	}
}
