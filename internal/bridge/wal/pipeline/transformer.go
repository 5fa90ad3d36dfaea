package pipeline

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
)

// transformer is the goroutine that prepares rows, between the receiver and the loop. Rows keep their order.
type transformer struct {
	*instance.Preparer
	in, out *inflight.Queue
	// outOfOrder holds late rows, which do not come from the slot: released ones, and those that a command has requested.
	outOfOrder *inflight.Queue
	budget     *inflight.Budget
}

func newTransformer(p *instance.Preparer, in, out *inflight.Queue, budget *inflight.Budget) *transformer {
	return &transformer{Preparer: p, in: in, out: out, outOfOrder: inflight.NewQueue(), budget: budget}
}

// run processes rows until ctx ends, or until an error ends the session.
func (g *transformer) run(ctx context.Context) error {
	var items []inflight.Item
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-g.outOfOrder.Ready:
			if err := g.passOutOfOrder(ctx); err != nil {
				return err
			}
		case <-g.in.Ready:
			items = g.in.Take(items)
			if err := g.pass(ctx, items, g.awaitRoom); err != nil {
				return err
			}
		}
	}
}

// pass processes items in chunks and passes them to the loop. Before a chunk with look-ups it waits for room.
func (g *transformer) pass(ctx context.Context, items []inflight.Item, room func(context.Context) error) error {
	for len(items) > 0 {
		n, features := g.ChunkSize(items)
		if features {
			if err := room(ctx); err != nil {
				return err
			}
		}
		if err := g.Prepare(ctx, items[:n]); err != nil {
			return err
		}
		g.budget.AddInLoop(items[:n])
		g.out.Put(items[:n]...)
		items = items[n:]
	}
	return nil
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
			if err := g.passOutOfOrder(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// passOutOfOrder processes late rows. They arrive in small batches and do not wait for room.
func (g *transformer) passOutOfOrder(ctx context.Context) error {
	return g.pass(ctx, g.outOfOrder.Take(nil), func(context.Context) error { return nil })
}
