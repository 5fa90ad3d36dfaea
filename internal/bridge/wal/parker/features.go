package parker

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
)

// startFinding searches in the background for the features of rows that were parked without their feature table, and retries the rows whose
// features are there.
func (p *Parker) startFinding(now time.Time) {
	if p.finding || p.count == 0 || now.Before(p.findAfter) {
		return
	}
	p.findAfter = now.Add(bucket.FindFeaturesEvery)
	var wanted bucket.WantedFeatures
	for _, q := range p.queues {
		if len(q.rows) > 0 {
			wanted.Add(q.rows[0].Row)
		}
	}
	if len(wanted) == 0 {
		return
	}

	p.finding = true
	p.session.Spawn(func(ctx context.Context) {
		found := wanted.Find(ctx, p.res.Source)
		p.session.Post(ctx, func(now time.Time) error {
			p.finding, p.findAfter = false, now.Add(bucket.FindFeaturesEvery)
			for _, name := range found {
				p.retryFound(p.rows[name], now)
			}
			return nil
		})
	})
}

// retryFound retries the first row of a queue, and the rows behind it that lack the same feature. first may have left meanwhile, or be nil.
func (p *Parker) retryFound(first *parkedRow, now time.Time) {
	hasLeft := first == nil || !first.State.Unresolved() || first.queue == nil
	if hasLeft || first.queue.busy > 0 {
		return
	}
	for _, kept := range first.queue.rows {
		if bucket.AwaitsFeature(kept.Row) && kept.request == nil && kept.AggregateID == first.AggregateID {
			kept.request = &activeRequest{}
		}
	}
	p.advanceQueue(first.queue, now)
}
