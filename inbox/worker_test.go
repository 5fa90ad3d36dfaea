package inbox

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
)

// stopped returns a context that has ended.
func stopped(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

func TestWorkerKeepsEveryEventAndItsOrder(t *testing.T) {
	t.Parallel()
	v := newServers(t)
	for _, c := range []struct {
		name, way string
		test      func(*testing.T, *stepped)
	}{
		{"a stop begins no parked event", singly, stopBeginsNoParkedEvent},
		{"a stop begins no batch", inBatches, stopBeginsNoBatch},
		{"an applied event does not fail", singly, appliedEventDoesNotFail},
		{"a commit without a reply is not repeated", singly, commitWithoutAReplyIsNotRepeated},
		{"a failed event is tried alone", inBatches, failedEventIsTriedAlone},
		{"a batch ends at parked events", inBatches, batchEndsAtParkedEvents},
		{"a slow aggregate leaves memory", inBatches, slowAggregateLeavesMemory},
		{"it does so during a release", inBatches, slowAggregateLeavesMemoryDuringARelease},
		{"it does so during a series", singly, slowAggregateLeavesMemoryDuringASeries},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(t, v.activate(t, c.way, Config{})) })
	}
}

func stopBeginsNoParkedEvent(t *testing.T, s *stepped) {
	s.parkDue("ta1")
	succeed(t, s.workOnLane(stopped(t), t.Context(), <-s.queue.ready))
	s.wantApplied()
	s.wantRows("parked", "count(*) = 1")
}

func stopBeginsNoBatch(t *testing.T, s *stepped) {
	s.add("ta1", "tb2")
	err := s.workOnLane(stopped(t), t.Context(), <-s.queue.ready)
	if !errors.Is(err, context.Canceled) || s.queue.position().seq != 0 {
		t.Errorf("the position is %v after the error %v", s.queue.position(), err)
	}
	s.wantApplied()
}

// Another instance may apply an event between its failure here and the statement that parks it.
func appliedEventDoesNotFail(t *testing.T, s *stepped) {
	s.add("ta1")
	e := s.queue.unsaved[0]
	s.process()

	succeed(t, s.park(t.Context(), e, &failure{err: io.EOF}))
	s.wantRows("parked", "count(*) = 0")
	if n := s.stats.failures.Load(); n != 0 {
		t.Errorf("%d failures are counted", n)
	}
}

// replyLosingStore commits, but loses the reply whenever the next claim is sent with the commit.
type replyLosingStore struct{ Store }

func (s replyLosingStore) begin(ctx context.Context, dest []any, text string, args ...any) (transaction, error) {
	tx, err := s.Store.begin(ctx, dest, text, args...)
	if err != nil {
		return nil, err
	}
	return replyLosingTx{tx}, nil
}

type replyLosingTx struct{ transaction }

func (tx replyLosingTx) chain(ctx context.Context, dest []any, text string, args ...any) error {
	return errors.Join(tx.transaction.chain(ctx, dest, text, args...), io.ErrUnexpectedEOF)
}

func commitWithoutAReplyIsNotRepeated(t *testing.T, s *stepped) {
	s.store = replyLosingStore{s.store}
	s.add("ta1", "ta2")
	succeed(t, s.workOnLane(t.Context(), t.Context(), <-s.queue.ready))
	if n := len(s.queue.ready); n != 1 {
		t.Fatalf("%d workers can take the aggregate", n)
	}
	s.process()
	s.wantApplied("ta1", "ta2")
	s.wantRows("parked", "count(*) = 0")
}

// A failed batch counts no attempt, so the event would be repeated without a pause.
func failedEventIsTriedAlone(t *testing.T, s *stepped) {
	s.parkDue("ta1")
	l := <-s.queue.ready
	s.queue.released(l, false)
	s.add("ta2")
	succeed(t, s.finishLanes())

	s.app.failing["ta1"] = true
	l.extra = 3
	if s.release(t.Context(), l) {
		t.Error("another attempt follows at once")
	}
	s.wantRows("parked", "array_agg(attempts ORDER BY id) = '{2,0}'")
}

func batchEndsAtParkedEvents(_ *testing.T, s *stepped) {
	s.parkDue("ta1")
	parked := <-s.queue.ready
	s.add("tb2")
	s.queue.ready <- parked
	s.process()
	s.wantApplied("tb2", "ta1")
}

// The events of stepped.add count as read long ago, so they block reading as soon as memory is full.
func slowAggregateLeavesMemory(t *testing.T, s *stepped) {
	s.queue.max = 2
	s.add("ta1", "ta2")
	succeed(t, s.finishLanes())
	s.wantApplied()
	s.wantRows("parked", "count(*) = 2 AND count(error) = 0")

	s.process()
	s.wantApplied("ta1", "ta2")
}

func slowAggregateLeavesMemoryDuringARelease(t *testing.T, s *stepped) {
	s.parkDue("ta1")
	parked := <-s.queue.ready
	s.queue.max = 2
	s.add("ta2", "ta3")
	succeed(t, s.finishLanes())
	s.wantRows("parked", "count(*) = 3")

	s.queue.ready <- parked
	s.process()
	s.wantApplied("ta1", "ta2", "ta3")
}

func slowAggregateLeavesMemoryDuringASeries(t *testing.T, s *stepped) {
	s.app.onApply = func() { s.queue.max = 1 }
	s.add("ta1", "ta2")
	succeed(t, s.finishLanes())
	s.wantApplied("ta1")

	s.process()
	s.wantApplied("ta1", "ta2")
}

// hangingStore claims every event. Its handler runs until the timeout.
type hangingStore struct {
	Store
	transaction
}

func (s hangingStore) begin(context.Context, []any, string, ...any) (transaction, error) {
	return s, nil
}
func (hangingStore) rollback(context.Context) error { return nil }

func (hangingStore) handle(ctx context.Context, _ []*Event) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestBatchThatTimesOutIsTriedEventByEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &session{Consumer: quietConsumer(hangingStore{}), lease: &lease{}, queue: newQueue(streamPlace{}, 10)}
		parts, err := s.applyAll(t.Context(), []*Event{{}, {}, {}, {}})
		if len(parts) != 4 || err != nil {
			t.Errorf("four events are tried in %d parts: %v", len(parts), err)
		}
	})
}
