package ordered

import (
	"errors"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
	"github.com/tidegate-cdc/tidegate/publish"
)

// driver runs a Publisher on a real connection, as the pipeline's loop does.
type driver struct {
	t            testing.TB
	conn         *publish.Conn
	acks         *publish.Acks
	publisher    *Publisher
	stream       *publish.Stream
	disconnected chan error
	reconnected  chan struct{}
	refused      chan error
	done         []*Row
}

func newDriver(t testing.TB, s *natstest.Server, o Options, cfg publish.StreamConfig, subjects ...string) *driver {
	t.Helper()
	d := &driver{t: t, disconnected: make(chan error, 16), reconnected: make(chan struct{}, 16), refused: make(chan error, 16)}
	d.conn = connectWith(t, s, publish.Hooks{
		Disconnected: func(err error) { d.disconnected <- err },
		Reconnected:  func() { d.reconnected <- struct{}{} },
		Refused:      func(err error) { d.refused <- err },
	})
	d.stream = ensure(t, d.conn, cfg, subjects...)
	var err error
	if d.acks, err = d.conn.Acks(2 * 4096); err != nil {
		t.Fatal(err)
	}
	d.publisher = New(d.conn, d.acks.Inbox, o)
	tail, err := d.stream.ReadTail(testContext(t), 0, "src")
	if err != nil {
		t.Fatal(err)
	}
	d.publisher.Open(nil, tail)
	return d
}

// run handles events until stop returns true. It fails the test after 60 s in which no row was finished.
func (d *driver) run(stop func() bool) {
	d.t.Helper()
	const patience = 60 * time.Second
	limit := time.NewTimer(patience)
	defer limit.Stop()
	for done := len(d.done); !stop(); {
		if len(d.done) > done {
			done = len(d.done)
			limit.Reset(patience)
		}
		timer := time.NewTimer(d.wait())
		select {
		case m := <-d.acks.C:
			rows, err := d.publisher.Ack(m, time.Now())
			if dup := (*DuplicateError)(nil); errors.As(err, &dup) {
				same, failed := d.stream.VerifyDuplicate(testContext(d.t), dup.Seq, &dup.Row.Row)
				if err = failed; same {
					d.publisher.Confirm(dup.Row, dup.Seq, time.Now())
				}
			}
			if err != nil {
				d.t.Fatalf("ack: %v", err)
			}
			d.done = append(d.done, rows...)
		case <-d.disconnected:
			d.publisher.Disconnected(time.Now())
		case <-d.reconnected:
		case err := <-d.refused:
			d.t.Fatalf("refused: %v", err)
		case <-timer.C:
		case <-limit.C:
			reason, yes := d.publisher.Uncertain()
			d.t.Fatalf("timed out: %d done, %d waiting, uncertain %v %q, stats %+v", len(d.done), d.publisher.Waiting(), yes, reason, d.publisher.Stats())
		}
		timer.Stop()
		d.step()
	}
}

func (d *driver) wait() time.Duration {
	const most = 50 * time.Millisecond
	if next := d.publisher.Next(); !next.IsZero() {
		return min(max(time.Until(next), 0), most)
	}
	return most
}

func (d *driver) step() {
	d.t.Helper()
	if _, yes := d.publisher.Uncertain(); yes && d.conn.Connected() {
		d.reconcile()
	}
	if err := d.publisher.Tick(time.Now()); err != nil {
		d.t.Fatal(err)
	}
	if d.publisher.CheckpointDue() {
		d.publisher.Covered(d.publisher.Progress().FinishedRows, time.Now())
	}
}

func (d *driver) reconcile() {
	d.t.Helper()
	ctx := testContext(d.t)
	var lost *publish.LostError
	if err := d.stream.VerifyMark(ctx, d.publisher.Highest(d.stream)); errors.As(err, &lost) {
		d.t.Fatal(err)
	} else if err != nil {
		return
	}
	after, _ := d.publisher.Unresolved(d.stream)
	tail, err := d.stream.ReadTail(ctx, after.Seq, "src")
	if err != nil {
		return
	}
	d.done = append(d.done, d.publisher.Resolve([]*publish.Tail{tail}, time.Now())...)
}

func queuedRowFor(s *publish.Stream, aggregate string, n int) *Row {
	r := testRow(aggregate, n)
	r.Stream = s
	return r
}
