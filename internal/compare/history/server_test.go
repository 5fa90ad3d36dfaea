package history

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// promoted returns a server on timeline 3, which has left timeline 1 at 0/2000.
func promoted(t *testing.T) *Server {
	timelines, err := slot.ParseHistory(3, "1\t0/2000\tx\n")
	must(t, err)
	return &Server{Identity: me, Timeline: 3, WALEnd: 0x8000, Confirmed: 0x5100, History: timelines}
}

func TestAServerHasPositionsAndHorizonsOnlyOfItsOwnHistory(t *testing.T) {
	for _, c := range []struct {
		position event.Position
		fork     decoder.LSN
		has      bool
	}{
		{pos(1, 0x1fff), 0, true},
		{pos(1, 0x2000), 0, false},
		{pos(2, 0x1000), 0, false},
		{pos(3, 0x7fff), 0, true},
		{pos(3, 0x8000), 0, false},
		{pos(3, 0x5fff), 0x6000, true},
		{pos(3, 0x6000), 0x6000, false},
		{pos(4, 0x1000), 0, false},
	} {
		s := promoted(t)
		s.Fork = c.fork
		horizon := Horizon{XID: 7, Timeline: c.position.Timeline, LSN: c.position.Commit + 1}
		cp := &publish.Checkpoint{Identity: me, Position: c.position, Confirmable: s.Confirmed, Horizon: horizon.Encode()}

		if err := Compare(cp, s); (err == nil) != c.has {
			t.Errorf("%+v: a start ends with %v", c, err)
		}
		if next := Rebase("app", cp, s, nil, nil, nil, accepted).Next; (HorizonOf(next) == horizon) != c.has {
			t.Errorf("%+v: the accepted horizon is %s", c, next.Horizon)
		}

		cp.Identity.Slot = "other"
		if Compare(cp, s) == nil {
			t.Errorf("%+v: the checkpoint of another slot passes", c)
		}
		cp.Identity.DatabaseOID++
		if s.Horizon(cp).XID != 0 || Compare(cp, s) == nil {
			t.Errorf("%+v: the checkpoint of another database counts", c)
		}
	}
}

func TestACheckpointCoversCommitsUpToTheLaterOfItsTimes(t *testing.T) {
	early := accepted.Add(-time.Hour)
	for _, cp := range []*publish.Checkpoint{{CommittedAt: early, WrittenAt: accepted}, {CommittedAt: accepted, WrittenAt: early}} {
		if got := CoveredBefore(cp); got.Sub(accepted) != time.Second {
			t.Errorf("committed at %v, written at %v: got %v", cp.CommittedAt, cp.WrittenAt, got)
		}
	}
}

func TestOnlyAnIntentionWithoutASlotIsIgnored(t *testing.T) {
	for cp, ignored := range map[*publish.Checkpoint]bool{{Phase: "initial"}: true, {Phase: "initial", Identity: me}: false, {}: false} {
		if (UnlessRefused(cp, false) == nil) != ignored || UnlessRefused(cp, true) != cp {
			t.Errorf("%+v", cp)
		}
	}
}
