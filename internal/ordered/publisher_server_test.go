package ordered

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
	"github.com/tidegate-cdc/tidegate/publish"
)

// wantOnceInOrder fails unless the stream holds exactly these rows, once each, and those of each aggregate in order.
func wantOnceInOrder(t *testing.T, c *publish.Conn, stream string, rows []*Row) {
	t.Helper()
	at := map[string]int{}
	ids := streamIDs(t, c, stream)
	for i, id := range ids {
		if _, twice := at[id]; twice {
			t.Fatalf("%s is stored twice", id)
		}
		at[id] = i
	}
	last := map[string]int{}
	for _, r := range rows {
		i, ok := at[r.Msg.ID]
		if !ok {
			t.Fatalf("%s is missing", r.Msg.ID)
		}
		if before, ok := last[string(r.Aggregate)]; ok && i < before {
			t.Fatalf("%s is out of order", r.Msg.ID)
		}
		last[string(r.Aggregate)] = i
	}
	if len(ids) != len(rows) {
		t.Fatalf("%d messages for %d rows", len(ids), len(rows))
	}
}

// addRows adds n rows and returns them, because the publisher forgets rows that are done.
func (d *driver) addRows(first, n, aggregates int) (rows []*Row) {
	for i := first; i < first+n; i++ {
		r := queuedRowFor(d.stream, fmt.Sprintf("a%d", i%aggregates), i)
		rows = append(rows, r)
		d.publisher.Add(r, time.Now())
	}
	return rows
}

// patient keeps a slow server from causing a timeout, after which rows are sent again.
var patient = Options{AckTimeout: time.Minute}

func TestRowsAreStoredOnceInOrder(t *testing.T) {
	d := newDriver(t, natstest.Start(t, nil), patient, publish.StreamConfig{Name: "S"}, "x.*")
	rows := d.addRows(1, 5000, 100)
	d.run(func() bool { return len(d.done) == len(rows) })
	wantOnceInOrder(t, d.conn, "S", rows)
	if s := d.publisher.Stats(); s.Sent != 5000 || s.Stored != 5000 || s.Duplicates+s.Late+s.Timeouts != 0 {
		t.Fatalf("stats %+v", s)
	}
}

func TestBusyAggregatesAreStoredInBatches(t *testing.T) {
	d := newDriver(t, natstest.Start(t, nil), patient, publish.StreamConfig{Name: "S"}, "x.*")
	rows := d.addRows(1, 5000, 3)
	d.run(func() bool { return len(d.done) == len(rows) })
	if s := d.publisher.Stats(); s.Batches < 5 || s.Sent != 5000 || s.Stored != 5000 {
		t.Fatalf("stats %+v", s)
	}
	// The stream refuses a batch with an id that it has, and the rows are sent one by one.
	again := queuedRowFor(d.stream, "a0", 3)
	d.publisher.Add(again, time.Now())
	rows = append(rows, d.addRows(5001, 500, 1)...)
	d.run(func() bool { return len(d.done) >= len(rows) && again.Done })
	wantOnceInOrder(t, d.conn, "S", rows)
	for _, r := range d.done {
		if r.Seq == 0 {
			t.Fatalf("%s has no stream sequence", r.Msg.ID)
		}
	}
}

// The duplicate window is far too short to help: only reading the tail prevents rows from being stored twice.
func TestRestartedServerLosesAndRepeatsNothing(t *testing.T) {
	for _, aggregates := range []int{3, 500} {
		t.Run(fmt.Sprint(aggregates, " aggregates"), func(t *testing.T) { testRestartedServer(t, aggregates) })
	}
}

func testRestartedServer(t *testing.T, aggregates int) {
	s := natstest.Start(t, nil)
	d := newDriver(t, s, Options{}, publish.StreamConfig{Name: "S", DuplicateWindow: 100 * time.Millisecond}, "x.*")
	var rows []*Row
	for round := range 3 {
		rows = append(rows, d.addRows(1+round*4000, 4000, aggregates)...)
		d.run(func() bool { return len(d.done) > round*4000+700 })
		s.Stop()
		d.run(func() bool { _, yes := d.publisher.Uncertain(); return yes })
		s.Restart()
		d.run(func() bool { return len(d.done) == len(rows) })
	}
	wantOnceInOrder(t, d.conn, "S", rows)
}

func TestPublishingResumesAfterAFullStream(t *testing.T) {
	s := natstest.Start(t, nil)
	d := newDriver(t, s, Options{}, publish.StreamConfig{Name: "S"}, "x.*")
	ctx := testContext(t)
	limited := jetstream.StreamConfig{Name: "S", Subjects: []string{"x.*"}, MaxMsgs: 1000, Discard: jetstream.DiscardNew}
	if _, err := d.conn.JetStream().UpdateStream(ctx, limited); err != nil {
		t.Fatal(err)
	}
	rows := d.addRows(1, 3000, 300)
	d.run(func() bool {
		reason, _, yes := d.publisher.Probing()
		return yes && reason == publish.ReasonStreamFull && len(d.done) == 1000
	})
	tries := d.publisher.Stats().Retries[publish.ReasonStreamFull]
	until := time.Now().Add(300 * time.Millisecond)
	d.run(func() bool { return time.Now().After(until) })
	if more := d.publisher.Stats().Retries[publish.ReasonStreamFull] - tries; more > 310 {
		t.Fatalf("%d refusals in 300 ms", more)
	}
	limited.MaxMsgs = -1
	if _, err := d.conn.JetStream().UpdateStream(ctx, limited); err != nil {
		t.Fatal(err)
	}
	d.run(func() bool { return len(d.done) == len(rows) })
	wantOnceInOrder(t, d.conn, "S", rows)
}

func TestPublishingResumesOnceTheStreamExists(t *testing.T) {
	d := newDriver(t, natstest.Start(t, nil), Options{}, publish.StreamConfig{Name: "S"}, "x.*")
	if err := d.conn.JetStream().DeleteStream(testContext(t), "S"); err != nil {
		t.Fatal(err)
	}
	rows := d.addRows(1, 10, 10)
	d.run(func() bool {
		reason, _, yes := d.publisher.Probing()
		return yes && reason == publish.ReasonNoResponders
	})
	if len(d.done) > 0 {
		t.Fatalf("%d rows done without a stream", len(d.done))
	}
	ensure(t, d.conn, publish.StreamConfig{Name: "S"}, "x.*")
	d.run(func() bool { return len(d.done) == len(rows) })
	wantOnceInOrder(t, d.conn, "S", rows)
}

// A purged stream remembers the ids of its lost messages until its duplicate window has passed.
func TestLostRowIsStoredAgain(t *testing.T) {
	d := newDriver(t, natstest.Start(t, nil), Options{}, publish.StreamConfig{Name: "S", DuplicateWindow: testkit.Patience(time.Second)}, "x.*")
	d.addRows(1, 1, 1)
	d.run(func() bool { return len(d.done) == 1 })
	ctx := testContext(t)
	s, err := d.conn.JetStream().Stream(ctx, "S")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Purge(ctx); err != nil {
		t.Fatal(err)
	}
	d.stream.SetLostUpTo(d.done[0].Seq)
	again := queuedRowFor(d.stream, "a", 1)
	d.publisher.Add(again, time.Now())
	d.publisher.Disconnected(time.Now()) // even a row that is sent again may be reported as a duplicate of the lost message
	d.publisher.Resolve(nil, time.Now())
	refusals := 0
	for !again.Done {
		select {
		case <-ctx.Done():
			t.Fatal("the row is not stored again")
		case <-time.After(50 * time.Millisecond):
		case m := <-d.acks.C:
			_, err := d.publisher.Ack(m, time.Now())
			var dup *DuplicateError
			if errors.As(err, &dup) {
				if ok, err := d.stream.VerifyDuplicate(ctx, dup.Seq, &dup.Row.Row); ok || !errors.Is(err, publish.ErrForgotten) {
					t.Fatalf("a lost message counts as the row: %v, %v", ok, err)
				}
				refusals++
				d.publisher.Again(dup.Row, time.Now())
			} else if err != nil {
				t.Fatal(err)
			}
		}
		d.step()
	}
	if refusals == 0 || again.Seq != d.done[0].Seq+1 || again.Duplicate {
		t.Fatalf("after %d refusals stored at %d", refusals, again.Seq)
	}
}

func TestOnlyTheSameContentIsADuplicate(t *testing.T) {
	d := newDriver(t, natstest.Start(t, nil), Options{}, publish.StreamConfig{Name: "S"}, "x.*")
	d.addRows(1, 1, 1)
	d.run(func() bool { return len(d.done) == 1 })
	same, other := queuedRowFor(d.stream, "a0", 1), queuedRowFor(d.stream, "a0", 2)
	ctx := testContext(t)
	if ok, err := d.stream.VerifyDuplicate(ctx, d.done[0].Seq, &same.Row); err != nil || !ok {
		t.Fatalf("the same row: %v, %v", ok, err)
	}
	fromTable := queuedRowFor(d.stream, "a0", 1)
	fromTable.Msg.Headers = slices.DeleteFunc(fromTable.Msg.Headers, func(h event.Header) bool { return h.Name == event.HeaderPosition })
	if ok, err := d.stream.VerifyDuplicate(ctx, d.done[0].Seq, &fromTable.Row); err != nil || !ok {
		t.Fatalf("the same row, read from its table: %v, %v", ok, err)
	}
	other.Msg.SetID(same.Msg.ID) // an id that is used twice
	if ok, err := d.stream.VerifyDuplicate(ctx, d.done[0].Seq, &other.Row); err != nil || !ok {
		t.Fatalf("the same event at another position, as after a move between partitions: %v, %v", ok, err)
	}
	other.Msg.Body = []byte("other")
	if ok, err := d.stream.VerifyDuplicate(ctx, d.done[0].Seq, &other.Row); err != nil || ok {
		t.Fatalf("another row with that id: %v, %v", ok, err)
	}
	d.publisher.Add(other, time.Now())
	r, err := ack(d.publisher, <-d.acks.C, time.Now())
	var dup *DuplicateError
	if !errors.As(err, &dup) || r != other || dup.Seq != d.done[0].Seq {
		t.Fatalf("row %v, error %v", r, err)
	}
}

// When a server reaches its storage limit within a batch, an unreplicated stream keeps the messages before, and the answer is an error or
// missing. The duplicate window is too short to help.
func TestPartlyStoredBatchIsCompleted(t *testing.T) {
	for name, large := range map[string]int{"in the middle": 50, "at the end": 100} {
		t.Run(name, func(t *testing.T) {
			s := natstest.Start(t, func(o *server.Options) { o.JetStreamMaxStore = 100_000 })
			d := newDriver(t, s, Options{AckTimeout: 300 * time.Millisecond}, publish.StreamConfig{Name: "S", DuplicateWindow: 100 * time.Millisecond}, "x.*")
			rows := d.addRows(1, 101, 1)
			rows[large-1].Msg.Body = make([]byte, 95_000)
			d.run(func() bool { return len(d.publisher.Stats().Retries) > 0 })
			s.Stop()
			stopped := time.Now()
			d.run(func() bool { return time.Since(stopped) > 200*time.Millisecond })
			s.Options.JetStreamMaxStore = 100_000_000
			s.Restart()
			d.run(func() bool { return len(d.done) == len(rows) })
			wantOnceInOrder(t, d.conn, "S", rows)
		})
	}
}
