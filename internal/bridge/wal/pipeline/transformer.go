package pipeline

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
)

// transformer is the goroutine that prepares rows, between the receiver and the loop. Rows keep their order.
type transformer struct {
	*instance.Preparer
	in, out *inflight.Queue
	// outOfOrder holds late rows, which do not come from the slot: released ones, and those that a command has requested.
	outOfOrder *inflight.Queue
	// The two kinds wait apart, because a requested row may have to be parked, for which only a release makes room.
	released, requested lateRows
	budget              *inflight.Budget
	visibility          visibility
}

// lateRows are the late rows of one kind.
type lateRows struct {
	// waiting holds those that wait for room for their geometries.
	waiting []inflight.Item
	// inLoop counts those with a geometry that were passed on, and are not finished.
	inLoop atomic.Int64
}

func newTransformer(p *instance.Preparer, in, out *inflight.Queue, budget *inflight.Budget) *transformer {
	return &transformer{Preparer: p, in: in, out: out, outOfOrder: inflight.NewQueue(), budget: budget}
}

// run processes rows until ctx ends, or until an error ends the session.
func (t *transformer) run(ctx context.Context) error {
	var items []inflight.Item
	for {
		var finished chan struct{}
		if len(t.released.waiting)+len(t.requested.waiting) > 0 {
			finished = t.budget.Finished
		}

		var err error
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-finished:
			err = t.passOutOfOrder(ctx)
		case <-t.outOfOrder.Ready:
			err = t.passOutOfOrder(ctx)
		case <-t.in.Ready:
			items = t.in.Take(items)
			err = t.pass(ctx, items)
		}
		if err != nil {
			return err
		}
	}
}

// waiting returns for what in PostgreSQL the transformer waits, and whether it does. Any goroutine may call it.
func (t *transformer) waiting() (wait lookup.Wait, waits bool) {
	if wait, waits = t.visibility.waiting(); waits || t.Lookup == nil {
		return wait, waits
	}
	return t.Lookup.Waiting()
}

// pause waits, and then processes the late rows.
func (t *transformer) pause(ctx context.Context, delay time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(delay):
		return t.passOutOfOrder(ctx)
	}
}

// pass processes items in chunks. A short rest returns to the queue, and joins the items that have arrived meanwhile.
// By itself, it would need a look-up of its own.
func (t *transformer) pass(ctx context.Context, items []inflight.Item) error {
	for len(items) > 0 {
		n, err := t.passChunk(ctx, items)
		if err != nil {
			return err
		}
		items = items[n:]
		if len(items) < t.in.LongAt {
			t.in.PutBack(items)
			break
		}
	}
	return nil
}

// passChunk passes the first items to the loop, and returns their number. That is 0 after a pause, if the first commit is
// not visible yet. Before a chunk with look-ups it waits for room.
func (t *transformer) passChunk(ctx context.Context, items []inflight.Item) (int, error) {
	n, features := instance.ChunkSize(items)
	n = t.visibility.passable(ctx, items[:n])
	if n == 0 {
		return 0, t.pause(ctx, t.visibility.delay())
	}
	if features {
		if err := t.awaitRoom(ctx); err != nil {
			return 0, err
		}
	}

	n, err := t.Prepare(ctx, items[:n])
	if err != nil {
		return 0, err
	}
	t.handOver(items[:n])
	return n, nil
}

// handOver passes prepared items to the loop, and forgets them, so that their messages are freed once they are stored.
func (t *transformer) handOver(items []inflight.Item) {
	t.budget.AddInLoop(items)
	t.out.Put(items...)
	clear(items)
}

// awaitRoom waits while the budget is full, because geometries count against it too. The oldest unfinished row never waits, so
// this cannot deadlock. Late rows are processed while it waits, because the earlier rows may be waiting until parked rows have
// left the bucket.
func (t *transformer) awaitRoom(ctx context.Context) error {
	for t.budget.Full() && t.budget.InLoop() > 0 {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.budget.Finished:
		case <-t.outOfOrder.Ready:
		}
		if err := t.passOutOfOrder(ctx); err != nil {
			return err
		}
	}
	return nil
}

// passOutOfOrder processes the late rows that have room. It does not wait for the others.
func (t *transformer) passOutOfOrder(ctx context.Context) error {
	for _, it := range t.outOfOrder.Take(nil) {
		kind := &t.requested
		if it.Row.Parked {
			kind = &t.released
		}
		kind.waiting = append(kind.waiting, it)
	}

	if err := t.passLate(ctx, &t.released); err != nil {
		return err
	}
	return t.passLate(ctx, &t.requested)
}

// passLate processes late rows while half of the budget is free, which leaves the rest to new rows. Beyond that, it looks up one chunk at
// a time. So late rows wait only for their own kind.
func (t *transformer) passLate(ctx context.Context, late *lateRows) error {
	for len(late.waiting) > 0 {
		if t.budget.Used() >= t.budget.Limit/2 && late.inLoop.Load() > 0 {
			return nil
		}

		n, _ := instance.ChunkSize(late.waiting)
		n, err := t.Prepare(ctx, late.waiting[:n])
		if err != nil {
			return err
		}
		for _, it := range late.waiting[:n] {
			if it.NeedsLookup() {
				it.Row.Unfinished = &late.inLoop
				late.inLoop.Add(1)
			}
		}
		t.handOver(late.waiting[:n])
		late.waiting = late.waiting[n:]
	}
	return nil
}
