package parker

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// withWaiting adds rows to q that only wait for their turn. The numbers say in which order they were parked.
func withWaiting(q *parkedQueue, numbers ...uint64) *parkedQueue {
	for _, n := range numbers {
		q.rows = append(q.rows, &parkedRow{Row: &parking.Row{Queue: n, State: parking.Waiting}, queue: q})
	}
	return q
}

func TestAQueueIsNotReleasedPastEarlierRowsElsewhere(t *testing.T) {
	o := &source.Outbox{TableQueueKey: "table"}
	inMemory := []*inflight.Row{{}}
	ofTable := func(numbers ...uint64) *parkedQueue {
		return withWaiting(&parkedQueue{key: "table", outbox: o, table: true, releasing: true}, numbers...)
	}
	ofAggregate := func(waiting []*inflight.Row, numbers ...uint64) *parkedQueue {
		return withWaiting(&parkedQueue{key: "a", outbox: o, waiting: waiting}, numbers...)
	}
	for name, c := range map[string]struct {
		ready, other *parkedQueue
		taken        int
		staysReady   bool
	}{
		"a table waits for an aggregate's rows in memory": {ofTable(5), ofAggregate(inMemory, 4), 0, true},
		"a table does not wait for rows in the bucket":    {ofTable(5), ofAggregate(nil, 4), 1, false},
		"an aggregate waits for its table's earlier row":  {ofAggregate(nil, 5), ofTable(4), 0, true},
		"an aggregate does not wait for an empty queue":   {ofAggregate(nil, 5), ofTable(), 1, false},
		"an emptied queue has nothing to release":         {ofAggregate(nil), ofTable(4), 0, false},
		"the table is not configured":                     {withWaiting(&parkedQueue{key: "a"}, 5), ofTable(4), 1, false},
	} {
		p := newParker(&pipeline.Session{})
		p.queues[c.ready.key], p.queues[c.other.key] = c.ready, c.other
		p.ready[c.ready] = true
		if batch := p.takeBatch(time.Now()); len(batch) != c.taken || p.ready[c.ready] != c.staysReady {
			t.Errorf("%s: %d rows are released, and the queue stays ready: %t", name, len(batch), p.ready[c.ready])
		}
	}
}

func TestAFullBatchLeavesTheOtherQueuesReady(t *testing.T) {
	p := newParker(&pipeline.Session{})
	for range releaseRows + 2 {
		p.ready[withWaiting(&parkedQueue{}, 1)] = true
	}
	for _, want := range []int{releaseRows, 2, 0} {
		if got := len(p.takeBatch(time.Now())); got != want {
			t.Errorf("a batch has %d rows, want %d", got, want)
		}
	}
}

func TestChangesAreReadInParallelOnlyIfSmallAndAfterNoFailure(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		parts  int
		failed time.Time
		want   bool
	}{{0, time.Time{}, true}, {2, time.Time{}, false}, {0, now, false}} {
		p := newParker(&pipeline.Session{})
		q := withWaiting(&parkedQueue{table: true, outbox: &source.Outbox{Changes: &config.Table{}}}, 1)
		q.rows[0].Parts, p.fetchAfter, p.ready[q] = c.parts, c.failed, true
		if got := p.takeBatch(now)[0].together; got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestChangesBehindAMarkerTakeTheOrderOfTheBucket(t *testing.T) {
	q := withWaiting(&parkedQueue{table: true, outbox: &source.Outbox{Changes: &config.Table{}}}, 3, 5, 7)
	for seq, want := range map[uint64]int{4: 1, 6: 2, 8: 3, 0: 3} { // 0: the sequence is unknown
		if got := q.placeFor(seq); got != want {
			t.Errorf("the row at sequence %d gets index %d, want %d", seq, got, want)
		}
	}
}

func TestAQueueThatHasEndedDoesNotRemoveItsSuccessor(t *testing.T) {
	o := &source.Outbox{TableQueueKey: "table"}
	p := newParker(&pipeline.Session{})
	ended := p.newQueue(o, "a", "")
	p.endQueue(ended, time.Now())
	next := p.newQueue(o, "a", "")
	p.endQueue(ended, time.Now())
	if p.queues["a"] != next || !p.HasParked(o) {
		t.Error("later rows would overtake the new queue")
	}
}

func TestAParkedMarkerCountsAsAParkedRowOfItsTable(t *testing.T) {
	o := &source.Outbox{TableQueueKey: "table"}
	p := newParker(&pipeline.Session{})
	p.newQueue(o, o.TableQueueKey, "")
	if !p.HasParked(o) {
		t.Error("a snapshot could end before the parked truncation")
	}
}

func TestAMarkerIsNeverRepaired(t *testing.T) {
	r := &inflight.Row{Outbox: &source.Outbox{Changes: &config.Table{}}, Unpublishable: nats.ErrMaxPayload}
	for _, marker := range []bool{false, true} {
		kept := parkedRow{Row: &parking.Row{Marker: marker}, request: &activeRequest{}}
		if got := kept.needsRepair(r); got == marker {
			t.Errorf("a marker: %t, needs a repair: %t", marker, got)
		}
	}
}

// The retried change has left the queue, and a second request arrives while the changes behind it are still being retried.
func TestALaterRetryDoesNotEndAnEarlierOne(t *testing.T) {
	q := withWaiting(&parkedQueue{outbox: &source.Outbox{Changes: &config.Table{}}}, 2, 3)
	q.rows[0].follows = true
	q.rows[1].request = &activeRequest{Request: parking.Request{Action: parking.Retry}}
	q.extendRetry()
	if slices.ContainsFunc(q.rows, func(r *parkedRow) bool { return !r.isRequested() }) {
		t.Error("a change is not retried any more")
	}
}

func TestARequestToForgetWaitsForACheckpointOnlyUntilItsDeadline(t *testing.T) {
	now := time.Now()
	f := forgetRequest{upto: 5, deadline: now.Add(checkpointWait)}
	if !f.awaitsCheckpoint(&publish.Checkpoint{}, now) || f.awaitsCheckpoint(&publish.Checkpoint{}, f.deadline) {
		t.Error("want a wait before the deadline, and none after it")
	}
}
