package status

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

func TestSummaryHasTheWorstLevelAndEveryReason(t *testing.T) {
	var s Summary
	s.Facts.Config = &config.Config{}
	s.Facts.Gap = "rows"
	s.Facts.Bridge = &slotmonitor.Bridge{Ready: true, NATSDown: "EOF", Parked: 1}
	s.Server = &slotmonitor.Server{Archiver: &slotmonitor.Archiver{}}
	s.summarize()
	if s.Level != slotmonitor.Critical || len(s.Reasons) != 4 {
		t.Errorf("got %s: %q", s.Level, s.Reasons)
	}
}

func TestOnlyARecentReportOnTheSlotIsBelieved(t *testing.T) {
	for _, c := range []struct {
		age     time.Duration
		unknown string
		want    bool
	}{{0, "", true}, {0, "refused", false}, {5 * time.Minute, "", false}} {
		byOtherClock := &slotmonitor.Report{At: time.Now().Add(time.Hour)}
		answer := &bridgestatus.Status{Slot: byOtherClock, SlotAge: slotmonitor.Number(c.age.Seconds()), SlotUnknown: c.unknown}
		if got := recentSlot(answer, time.Minute) != nil; got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestStoredParkedRowsReplaceTheNumbersOfAStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slotmonitor.Bridge{Parked: 9, Waiting: 9, ParkedAge: slotmonitor.Unknown()}
		countParked(b, []*parking.Row{{State: parking.Parked, ParkedAt: time.Now().Add(-time.Hour)}, {State: parking.Waiting, ParkedAt: time.Now()}})
		if b.Parked != 2 || b.Waiting != 1 || b.ParkedAge != 3600 {
			t.Errorf("got %+v", b)
		}
	})
}
