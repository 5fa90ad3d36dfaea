package pipeline

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/slot"
)

// answers is a Server with fixed answers, which counts its queries.
type answers struct {
	synchronous bool
	snapshot    string
	attached    bool
	err         error
	queries     int
}

func (a *answers) MayWait(context.Context, decoder.LSN) bool { return a.synchronous }

func (a *answers) Snapshot(context.Context, slot.Walsender) (*lookup.Snapshot, error) {
	a.queries++
	seen := &lookup.Snapshot{}
	return seen, errors.Join(a.err, seen.Parse(a.snapshot))
}

func (a *answers) IsAttached(context.Context, uint32, uint32) (bool, error) {
	a.queries++
	return a.attached, a.err
}

// rowsOf returns one row for each transaction id, and a milestone after it.
func rowsOf(xids ...uint32) (items []inflight.Item) {
	for _, xid := range xids {
		items = append(items, inflight.Item{Row: &inflight.Row{Event: event.Event{XID: xid}}}, inflight.Item{Milestone: 1})
	}
	return items
}

func TestOnlyRowsBeforeAnInvisibleCommitGoOn(t *testing.T) {
	const snapshot = "10:20:12"
	for name, c := range map[string]struct {
		server        answers
		xids          []uint32
		want, queries int
	}{
		"no synchronous standby": {answers{}, []uint32{12, 20}, 4, 0},
		"rows from a table":      {answers{synchronous: true}, []uint32{0, 0}, 4, 0},
		"all are visible":        {answers{synchronous: true, snapshot: snapshot}, []uint32{9, 13, 11}, 6, 1},
		"one waits":              {answers{synchronous: true, snapshot: snapshot}, []uint32{11, 12, 13, 0}, 2, 1},
		"the newest waits":       {answers{synchronous: true, snapshot: snapshot}, []uint32{20}, 0, 1},
		"no answer":              {answers{synchronous: true, snapshot: snapshot, err: errors.New("no answer")}, []uint32{9}, 0, 1},
	} {
		v := visibility{server: &c.server, log: discard}
		if got := v.passable(t.Context(), rowsOf(c.xids...)); got != c.want || c.server.queries != c.queries {
			t.Errorf("%s: %d items go on after %d queries, want %d after %d", name, got, c.server.queries, c.want, c.queries)
		}
	}
}

func TestOneSnapshotServesABacklog(t *testing.T) {
	server := &answers{synchronous: true, snapshot: "1000:1000:"}
	v := visibility{server: server, log: discard}
	for xid := uint32(1); xid < 1000; xid++ {
		if v.passable(t.Context(), rowsOf(xid)) != 2 || server.queries != 1 {
			t.Fatalf("transaction %d waits, or has needed query %d", xid, server.queries)
		}
	}
}

func TestAWaitForACommitIsReportedUntilItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &answers{synchronous: true, snapshot: "12:12:"}
		v := visibility{server: server, log: discard}
		try := func(passes int, want string) {
			t.Helper()
			n := v.passable(t.Context(), rowsOf(12))
			if wait, waits := v.waiting(); n != passes || waits != (want != "") || !strings.Contains(wait.Why, want) {
				t.Errorf("%d items go on, and the report is %q; want %d and %q", n, wait.Why, passes, want)
			}
		}
		try(0, "")
		<-time.After(reportWaitAfter)
		try(0, "commit of xid 12 waits for a synchronous standby")
		server.err = errors.New("too many connections")
		try(0, "too many connections")
		server.err, server.snapshot = nil, "13:13:"
		try(2, "")
	})
}
