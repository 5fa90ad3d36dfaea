package publish

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// startLanes returns lanes on a real stream, and a function that passes the next acknowledgement to them.
func startLanes(t *testing.T) (*Lanes, *Stream, func() (*Row, error)) {
	t.Helper()
	ctx, c := testContext(t), connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	acks, err := c.Acks(64)
	if err != nil {
		t.Fatal(err)
	}
	l := NewLanes(c, acks.Inbox, LaneOptions{MaxUncovered: 256, AckTimeout: time.Minute})
	l.Open(nil, NewTail(s, "src", 0, State{}))
	return l, s, func() (*Row, error) {
		select {
		case m := <-acks.C:
			return l.Ack(m, time.Now())
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func TestDeprecatedLanesStoreRowsInOrder(t *testing.T) {
	l, s, ack := startLanes(t)
	rows := make([]*Row, 100)
	for i := range rows {
		rows[i] = rowFor(s, "a", i+1)
		rows[i].Owner, rows[i].Late = i, i == 99
		l.Add(rows[i], time.Now())
	}
	flying, _ := l.InFlight()
	if name, n := l.Hottest(); name != "a/a" || n != 100 || flying != 1 || l.Waiting() != 99 || l.Ready() != 0 || !l.Holds(rows[0].Aggregate) {
		t.Errorf("%d rows of %s, %d in flight, %d waiting", n, name, flying, l.Waiting())
	}
	for i, want := range rows {
		if r, err := ack(); err != nil || r != want || !r.Done || r.Seq != uint64(i+1) || r.Owner != i {
			t.Fatalf("row %d: %+v, %v", i, r, err)
		}
	}
	p := l.Progress() // a Late row does not move the position
	if p.Upto != 100 || p.W != rows[98].Position || p.Marks["S"] != l.Highest(s) || l.Stats().Stored != 100 || !l.CheckpointDue() {
		t.Errorf("%+v, %+v", p, l.Stats())
	}
	if l.Covered(p.Upto, time.Now()); l.CheckpointDue() || !l.Idle() || !l.Next().IsZero() || l.Holds(rows[0].Aggregate) || len(l.rows) > 0 {
		t.Error("something is left of the stored rows")
	}
}

func TestDeprecatedLanesReportDuplicates(t *testing.T) {
	l, s, ack := startLanes(t)
	r := rowFor(s, "a", 1)
	put(t, s.conn, r)
	for _, send := range []func(*Row, time.Time){l.Add, l.Again} {
		send(r, time.Now())
		_, err := ack()
		_, reason := Classify(err)
		if duplicate, ok := errors.AsType[*DuplicateError](err); !ok || duplicate.Row != r || duplicate.Seq != 1 || reason != ReasonLost {
			t.Fatalf("%v (%s)", err, reason)
		}
	}
	if !l.Confirm(r, 1, time.Now()) || !r.Done || !r.Duplicate {
		t.Errorf("%+v", r)
	}
}

func TestDeprecatedLanesReturnRefusedRows(t *testing.T) {
	l, s, ack := startLanes(t)
	large, behind := rowFor(s, "a", 1), rowFor(s, "a", 2)
	large.Msg.Body = make([]byte, 9<<20)
	l.Add(large, time.Now())
	l.SetAside(behind)
	l.Requeue(behind, time.Now())
	if refused, ok := errors.AsType[*SendError](l.Tick(time.Now())); !ok || refused.Row != large {
		t.Fatalf("error %v", refused)
	}
	if rows := l.Withdraw(large); !slices.Equal(rows, []*Row{large, behind}) {
		t.Fatalf("withdrew %v", rows)
	}
	large.Msg.Body = nil
	l.Requeue(large, time.Now())
	l.Kept(behind)
	l.Skip(s, testRow("a", 3).Position)
	if r, err := ack(); r != large || err != nil || !behind.Done || l.Progress().W.Index != 3 {
		t.Errorf("%+v, %v, %+v", r, err, l.Progress())
	}
}

func TestDeprecatedLanesResolveUnknownOutcomes(t *testing.T) {
	l, s, _ := startLanes(t)
	r := rowFor(s, "a", 1)
	put(t, s.conn, r)
	l.Add(r, time.Now())
	l.Disconnected(time.Now())
	after, n := l.Unresolved(s)
	tail, err := s.ReadTail(testContext(t), after.Seq, "src")
	if _, yes := l.Uncertain(); !yes || n != 1 || err != nil {
		t.Fatalf("uncertain %v, %d rows, %v", yes, n, err)
	}
	if rows := l.Resolve([]*Tail{tail}, time.Now()); !slices.Equal(rows, []*Row{r}) || r.Seq != 1 {
		t.Errorf("resolved %v, at %d", rows, r.Seq)
	}
	l.Halt()
	l.Add(rowFor(s, "a", 2), time.Now())
	if reason, _, _ := l.Probing(); reason != ReasonDisconnected || l.Stats().Sent != 1 {
		t.Errorf("probing for %q, %+v", reason, l.Stats())
	}
}
