package pipeline

import (
	"context"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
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
func (g *transformer) run(ctx context.Context) error {
	var items []inflight.Item
	for {
		var finished chan struct{}
		if len(g.released.waiting)+len(g.requested.waiting) > 0 {
			finished = g.budget.Finished
		}

		var err error
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-finished:
			err = g.passOutOfOrder(ctx)
		case <-g.outOfOrder.Ready:
			err = g.passOutOfOrder(ctx)
		case <-g.in.Ready:
			items = g.in.Take(items)
			err = g.pass(ctx, items)
		}
		if err != nil {
			return err
		}
	}
}

// pass processes items in chunks and passes them to the loop. Before a chunk with look-ups it waits for room.
func (g *transformer) pass(ctx context.Context, items []inflight.Item) error {
	for len(items) > 0 {
		n, features := instance.ChunkSize(items)
		if features {
			if err := g.awaitRoom(ctx); err != nil {
				return err
			}
		}
		n, err := g.Prepare(ctx, items[:n])
		if err != nil {
			return err
		}
		g.handOver(items[:n])
		items = items[n:]
	}
	return nil
}

// handOver passes prepared items to the loop, and forgets them, so that their messages are freed once they are stored.
func (g *transformer) handOver(items []inflight.Item) {
	g.budget.AddInLoop(items)
	g.out.Put(items...)
	clear(items)
}

// awaitRoom waits while the budget is full, because geometries count against it too. The oldest unfinished row never waits, so
// this cannot deadlock. Late rows are processed while it waits, because the earlier rows may be waiting until parked rows have
// left the bucket.
func (g *transformer) awaitRoom(ctx context.Context) error {
	for g.budget.Full() && g.budget.InLoop() > 0 {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-g.budget.Finished:
		case <-g.outOfOrder.Ready:
		}
		if err := g.passOutOfOrder(ctx); err != nil {
			return err
		}
	}
	return nil
}

// passOutOfOrder processes the late rows that have room. It does not wait for the others.
func (g *transformer) passOutOfOrder(ctx context.Context) error {
	for _, it := range g.outOfOrder.Take(nil) {
		kind := &g.requested
		if it.Row.Parked {
			kind = &g.released
		}
		kind.waiting = append(kind.waiting, it)
	}

	if err := g.passLate(ctx, &g.released); err != nil {
		return err
	}
	return g.passLate(ctx, &g.requested)
}

// passLate processes late rows while half of the budget is free, which leaves the rest to new rows. Beyond that, it looks up one chunk at
// a time. So late rows wait only for their own kind.
func (g *transformer) passLate(ctx context.Context, late *lateRows) error {
	for len(late.waiting) > 0 {
		if g.budget.Used() >= g.budget.Limit/2 && late.inLoop.Load() > 0 {
			return nil
		}

		n, _ := instance.ChunkSize(late.waiting)
		n, err := g.Prepare(ctx, late.waiting[:n])
		if err != nil {
			return err
		}
		for _, it := range late.waiting[:n] {
			if it.NeedsLookup() {
				it.Row.Unfinished = &late.inLoop
				late.inLoop.Add(1)
			}
		}
		g.handOver(late.waiting[:n])
		late.waiting = late.waiting[n:]
	}
	return nil
}
