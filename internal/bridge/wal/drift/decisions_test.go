package drift

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestACheckCountsOnceAllCommitsBeforeItAreReplicated(t *testing.T) {
	var m Monitor
	for i, step := range []struct {
		waiting string
		want    decoder.LSN
	}{{"", 1}, {"a b", 1}, {"c b", 1}, {"c", 2}, {"c d", 2}, {"d", 4}, {"", 7}, {"e", 7}} {
		lsn := decoder.LSN(i + 1)
		err := m.verifyReplicated(&heldCheck{catalog: &slot.Catalog{LSN: lsn}, horizon: history.Horizon{LSN: lsn}, began: time.Unix(int64(lsn), 0), waiting: strings.Fields(step.waiting)})
		if err != nil || m.SafeLSN() != step.want {
			t.Fatalf("after check %d, %d may be confirmed, want %d; error %v", lsn, m.SafeLSN(), step.want, err)
		}
		if got := m.Verified(); got.Horizon.LSN != step.want || got.Began.Unix() != int64(step.want) {
			t.Errorf("check %d has the horizon or the time of another: %+v", step.want, got)
		}
	}
}

func TestWhenATableIsExaminedAgain(t *testing.T) {
	recorded := map[uint32]changes.Part{1: {Link: "a"}, 2: {Link: "b"}}
	for name, c := range map[string]struct {
		version                              string
		unfit, unsettled, reattached, reused bool
		after                                time.Duration
	}{
		"nothing has changed":              {reused: true},
		"its catalog rows have changed":    {version: "new"},
		"a row can make it unfit":          {unfit: true},
		"it waits for open transactions":   {unsettled: true},
		"the ledger has another partition": {reattached: true},
		"the last examination is long ago": {after: 2 * readEvery},
	} {
		seen := changes.Seen{Settled: 1, Parts: map[uint32]changes.SeenPart{1: {Part: recorded[1]}, 2: {Part: recorded[2]}}}
		if c.unsettled {
			seen.Settled = 0
		}
		if c.reattached {
			seen.Parts[2] = changes.SeenPart{Part: changes.Part{Link: "c"}}
		}

		synctest.Test(t, func(t *testing.T) {
			var m member
			m.remember("", &changes.Shape{Unfit: c.unfit}, seen)
			time.Sleep(c.after)
			if reused := m.unchanged(c.version, changes.State{Parts: recorded}) != nil; reused != c.reused {
				t.Errorf("%s: the last result is used again: %v", name, reused)
			}
		})
	}
}

func TestTheLaterOfTwoGoodChecksIsTheBaseline(t *testing.T) {
	cp := &publish.Checkpoint{Catalog: []byte(`{"at":"1970-01-01T00:00:05Z","lsn":"0/5","publication":{"name":"p","oid":1},"tables":{"public.a":{},"public.b":{}}}`)}
	for own, want := range map[decoder.LSN]decoder.LSN{4: 5, 6: 6} {
		m := Monitor{source: &source.Source{Slot: slot.Config{Tables: []string{"public.new", "public.b"}}}}
		m.baseline = &slot.Catalog{LSN: own}
		m.lastGood = Point{time.Unix(int64(own), 0), own}
		err := m.loadBaseline(cp)
		if err != nil || m.baseline.LSN != want || m.lastGood.LSN != want {
			t.Errorf("after a check at %d: baseline %d, last good check %v, want %d; error %v", own, m.baseline.LSN, m.lastGood, want, err)
		}

		err = m.loadBaseline(&publish.Checkpoint{Catalog: []byte("{}")})
		if err == nil {
			t.Error("a damaged catalog counts as none")
		}
	}
}
