package accept

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func ofOneOutbox() *Acceptance {
	outbox := &source.Outbox{Table: &event.Table{Name: "public.outbox"}, StreamName: "S", Config: &config.Outbox{}}
	return &Acceptance{source: &source.Source{Config: &config.Config{}, Outboxes: []*source.Outbox{outbox}}}
}

func TestTheGapOfDriftBeginsAtTheLastGoodCheck(t *testing.T) {
	good := time.Unix(100, 0)
	catalog := json.RawMessage(`{"at":"1970-01-01T00:01:40Z","lsn":"0/1","publication":{"name":"p","oid":1}}`)
	cp := &publish.Checkpoint{Catalog: catalog, CommittedAt: good.Add(time.Second), WrittenAt: good.Add(time.Second)}
	if gap := gapAfter(cp, &history.Server{}, true); !gap.Since.Equal(good) {
		t.Errorf("the gap begins at %v", gap.Since)
	}
}

// A row that was parked may be older than the stream's first message.
func TestEveryRowIsLookedForIfTheParkedRowsAreLost(t *testing.T) {
	for lost, want := range map[*publish.LostError]bool{nil: false, {}: true} {
		a := ofOneOutbox()
		streams := []history.Stream{{Name: "S", Last: 5}, {Name: publish.ParkedStream, Lost: lost}}
		err := a.findWholeGap(t.Context(), &publish.Checkpoint{}, &history.Server{}, streams)
		if got := a.whole != nil && a.whole.Losses["S"].Whole; err != nil || got != want {
			t.Errorf("after the loss %v, the gap is %v; error %v", lost, a.whole, err)
		}
	}
}

// A restored backup has no slot, and uses transaction ids again.
func TestRowsAreDoubtedOnAnotherServerWithoutTheSlot(t *testing.T) {
	a := ofOneOutbox()
	cp := &publish.Checkpoint{Horizon: history.Horizon{XID: 7, Timeline: 1, LSN: 10}.Encode(), Server: a.server.Encode()}
	cp.Identity.DatabaseOID = 5
	srv := &history.Server{Identity: cp.Identity, NoSlot: true, Timeline: 1, WALEnd: 100}
	srv.History, _ = slot.ParseHistory(1, "")
	if doubted := a.findDoubted(cp, srv); len(doubted) != 0 {
		t.Error("rows are doubted on the same server")
	}
	a.server.Started = time.Unix(100, 0)
	if doubted := a.findDoubted(cp, srv); len(doubted) != 1 {
		t.Error("no row is doubted on another server")
	}
}

// agreeing returns a checkpoint, and a server that agrees with it.
func agreeing() (*publish.Checkpoint, *history.Server) {
	cp := &publish.Checkpoint{
		Identity: publish.Identity{DatabaseOID: 5, Slot: "s"}, Position: event.Position{Timeline: 1, Commit: 40}, Confirmable: 50,
		CommittedAt: time.Unix(50, 0), Horizon: history.Horizon{XID: 7, Timeline: 1, LSN: 10}.Encode(),
	}
	return cp, &history.Server{Identity: cp.Identity, Timeline: 1, Confirmed: 50, WALEnd: 100}
}

func TestARecoveryLooksForTheLossOfEveryStreamAndOfTheSlot(t *testing.T) {
	type losses = map[string]missing.Loss
	at := time.Unix(20, 0)
	trimmed := publish.Fingerprint{First: 2}
	streams := []history.Stream{
		{Name: publish.ParkedStream, Lost: &publish.LostError{}},
		{Name: "trimmed", Last: 9, Fingerprint: trimmed},
		{Name: "complete", Last: 9, Fingerprint: publish.Fingerprint{First: 1}},
		{Name: "restored", Last: 9, Fingerprint: trimmed, Lost: &publish.LostError{From: 2, After: at}},
		{Name: "rewound", Last: 9, Fingerprint: publish.Fingerprint{First: 1}, Lost: &publish.LostError{From: 2, After: at}},
		{Name: "purged", Last: 9, Fingerprint: trimmed, Lost: &publish.LostError{From: 1, After: at}},
		{Name: "deleted", Missing: true, Lost: &publish.LostError{From: 2, After: at}},
	}
	for snapshot, want := range map[string]losses{
		"publish": {
			"complete": {Whole: true}, "restored": {Since: at},
			"rewound": {Since: at, Whole: true}, "purged": {Since: at, Whole: true}, "deleted": {Since: at, Whole: true},
		},
		"skip": {"restored": {Since: at}, "rewound": {Since: at}, "purged": {Since: at}, "deleted": {Since: at}},
	} {
		a := ofOneOutbox()
		a.source.Config.Slot.Snapshot = snapshot
		a.State.Phase = incident.Replaying
		a.gap = &missing.Gap{Why: missing.Altered, Since: time.Unix(30, 0), Floor: 8}
		cp, srv := agreeing()

		err := a.findWholeGap(t.Context(), cp, srv, streams)
		if err != nil || !reflect.DeepEqual(*a.whole, missing.Gap{Why: missing.SlotLost, Since: a.gap.Since, Floor: 7, Losses: want}) {
			t.Errorf("%s: the gap is %+v; error %v", snapshot, *a.whole, err)
		}
	}
}

func TestWithoutACheckpointAnEmptyStreamMayHaveLostEverything(t *testing.T) {
	for snapshot, want := range map[string][]string{"publish": {"empty", "used"}, "skip": {"empty"}} {
		a := ofOneOutbox()
		a.source.Config.Slot.Snapshot = snapshot
		err := a.findWholeGap(t.Context(), nil, &history.Server{}, []history.Stream{{Name: "used", Last: 1}, {Name: "empty"}})
		if err != nil || a.whole == nil || !slices.Equal(slices.Sorted(maps.Keys(a.whole.Losses)), want) {
			t.Errorf("%s: the gap is %v; error %v", snapshot, a.whole, err)
		}
	}
}

func TestRowsAreDoubtedIfNoHorizonCoversTheirOutbox(t *testing.T) {
	withoutHorizon, srv := agreeing()
	withoutHorizon.Horizon = nil
	withoutOutbox, _ := agreeing()
	withoutOutbox.Catalog = json.RawMessage(`{"at":"1970-01-01T00:01:40Z","lsn":"0/1","publication":{"name":"p","oid":1}}`)

	for _, cp := range []*publish.Checkpoint{nil, withoutHorizon, withoutOutbox} {
		if len(ofOneOutbox().findDoubted(cp, srv)) != 1 {
			t.Errorf("no row is doubted after %+v", cp)
		}
	}
	if gap := gapAfter(withoutOutbox, srv, true); !gap.Since.Equal(withoutOutbox.CommittedAt) {
		t.Errorf("a check after the last published commit moves the gap to %v", gap.Since)
	}
}

func TestAGapOpensAsSoonAsTheSlotIsAheadOfTheCheckpoint(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*publish.Checkpoint)
		want   *missing.Gap
	}{
		"level":              {func(*publish.Checkpoint) {}, nil},
		"behind":             {func(cp *publish.Checkpoint) { cp.Confirmable++ }, nil},
		"ahead":              {func(cp *publish.Checkpoint) { cp.Confirmable-- }, &missing.Gap{Why: missing.SlotAhead, Since: time.Unix(50, 0), Floor: 7}},
		"ahead, in a replay": {func(cp *publish.Checkpoint) { cp.Confirmable, cp.Phase = 49, pipeline.PhaseReplay }, nil},
		"another database":   {func(cp *publish.Checkpoint) { cp.Identity.DatabaseOID++ }, &missing.Gap{Why: missing.Replaced, Since: time.Unix(50, 0)}},
	} {
		cp, srv := agreeing()
		c.change(cp)
		if got := gapAfter(cp, srv, false); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: the gap is %#v, want %#v", name, got, c.want)
		}
	}
}
