package parker

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// forgetRequest is a command's request to forget discarded rows, which means to remove their entries from the bucket.
type forgetRequest struct {
	*activeRequest
	// upto is the newest revision that the bridge had written to the bucket when it read the request. A checkpoint that covers it also
	// covers every discard before the request.
	upto uint64
	// deadline is when the request stops waiting for such a checkpoint. Rows whose discard is not covered by then are refused.
	deadline time.Time
	// retryAt is the earliest time for the next attempt after an error.
	retryAt time.Time
}

// checkpointWait is how long a request to forget rows waits for a checkpoint that covers their discard: see awaitsCheckpoint.
const checkpointWait = 5 * time.Second

// awaitsCheckpoint reports whether the request should wait for a later checkpoint than saved. A row can be forgotten only once a
// checkpoint covers its discard. Without the wait, a row that was discarded a moment ago would be refused. The wait ends at the
// deadline. There is no wait while the checkpoint has a phase, as during an initial copy or a replay, because the rows are then refused
// anyway.
func (f *forgetRequest) awaitsCheckpoint(saved *publish.Checkpoint, now time.Time) bool {
	return !saved.IsCopying() && saved.Parked.Upto < f.upto && now.Before(f.deadline)
}

func (p *Parker) beginForget(a *activeRequest, now time.Time) {
	p.forgets = append(p.forgets, &forgetRequest{activeRequest: a, upto: p.session.Publisher.Highest(p.res.Bucket).Seq, deadline: now.Add(checkpointWait)})
}

// startForget carries out the oldest request to forget rows, in the background. It shares p.refreshing with startRefresh, so only one of
// them runs at a time. The request stays first in p.forgets until finishForget answers it.
func (p *Parker) startForget(now time.Time) {
	if len(p.forgets) == 0 || p.refreshing || !p.res.Link.State().Up {
		return
	}
	f := p.forgets[0]
	saved := p.removable()
	if now.Before(f.retryAt) || f.awaitsCheckpoint(&saved, now) {
		return
	}
	p.refreshing = true
	p.session.Spawn(func(ctx context.Context) {
		refused := map[int]string{}
		err := bucket.Forget(ctx, p.res, &saved, f.Rows, refused, func() {})
		p.session.Post(ctx, func(now time.Time) error {
			p.finishForget(f, refused, err, now)
			return nil
		})
	})
}

// finishForget answers the request, or schedules another attempt after an error.
func (p *Parker) finishForget(f *forgetRequest, refused map[int]string, err error, now time.Time) {
	p.refreshing = false
	if err != nil {
		p.session.Log.Warn("cannot forget discarded rows; retrying", "error", err)
		f.retryAt = now.Add(time.Second)
		return
	}
	for i, ref := range f.Rows {
		if refused[i] != "" {
			continue
		}
		kept := p.rows[ref.Name]
		if kept != nil && kept.State == parking.Discarded && !kept.busy {
			delete(p.rows, ref.Name)
		}
	}
	p.forgets = p.forgets[1:]
	f.Answer = parking.Answer{Finished: len(f.Rows), Refused: refused, Done: true}
	p.answer(f.activeRequest, p.reserveAnswer(f.activeRequest), now)
}
