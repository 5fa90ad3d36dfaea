package accept

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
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
