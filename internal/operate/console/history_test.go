package console

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestHistoryHoldsTheLastHourInOrder(t *testing.T) {
	at := func(minute int64) sample { return sample{At: minute * time.Minute.Milliseconds()} }
	var h history
	for _, minute := range []int64{0, 9, 10, 40, 70} {
		h.add(at(minute))
	}
	if want := (history{at(10), at(40), at(70)}); !slices.Equal(h, want) {
		t.Errorf("got %v, want %v", h, want)
	}
	h.add(at(40))
	if want := (history{at(10), at(40)}); !slices.Equal(h, want) {
		t.Errorf("after the clock was set back: got %v, want %v", h, want)
	}
}

func TestHistoryReachesEachPageThatIsOpenedLater(t *testing.T) {
	var p pages
	p.history.add(sampleOf(time.UnixMilli(1000), &condition.Facts{Bridge: &slotmonitor.Bridge{Rate: 5}, Slot: &slotmonitor.Report{Exists: true, Retained: 7}}))
	p.history.add(sampleOf(time.UnixMilli(2000), &condition.Facts{Slot: &slotmonitor.Report{Exists: true, Level: slotmonitor.Lost}}))
	const want = "event: history\ndata: " +
		`[{"at_ms":1000,"retained":7,"rate":5,"backlog":null},{"at_ms":2000,"retained":null,"rate":null,"backlog":null}]` + "\n\n"
	for range 2 {
		page := p.join(func() context.CancelFunc { return func() {} })
		if len(page) != 1 {
			t.Fatalf("the page gets %d messages, want 1", len(page))
		}
		if got := string(<-page); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		p.leave(page)
	}
}
