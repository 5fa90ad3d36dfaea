package parker

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// forgetRequest is a request to forget discarded rows.
type forgetRequest struct {
	*activeRequest
	// upto was the bridge's newest revision in the bucket when the request was read.
	upto uint64
	// deadline ends the wait for a checkpoint that covers upto.
	deadline time.Time
	// retryAt is the earliest time for the next attempt after an error.
	retryAt time.Time
}

// checkpointWait is how long a request to forget rows waits for a checkpoint, because rows may have been discarded just before.
const checkpointWait = 5 * time.Second

// awaitsCheckpoint reports whether the request waits for a later checkpoint than saved. During an initial copy or a replay it does
// not, because its rows are refused anyway.
func (f *forgetRequest) awaitsCheckpoint(saved *publish.Checkpoint, now time.Time) bool {
	return saved.Phase == "" && saved.Parked.Upto < f.upto && now.Before(f.deadline)
}

func (s *Parker) beginForget(a *activeRequest, now time.Time) {
	s.forgets = append(s.forgets, &forgetRequest{activeRequest: a, upto: s.session.Publisher.Highest(s.res.Bucket).Seq, deadline: now.Add(checkpointWait)})
}

// startForget carries out the oldest request to forget rows, in the background. It shares s.refreshing with startRefresh, so only one of
// them runs at a time. The request stays first in s.forgets until finishForget answers it.
func (s *Parker) startForget(now time.Time) {
	if len(s.forgets) == 0 || s.refreshing || !s.res.Link.State().Up {
		return
	}
	f := s.forgets[0]
	saved := s.removable()
	if now.Before(f.retryAt) || f.awaitsCheckpoint(&saved, now) {
		return
	}
	s.refreshing = true
	s.session.Spawn(func(ctx context.Context) {
		refused := map[int]string{}
		err := bucket.Forget(ctx, s.res, &saved, f.Rows, refused, func() {})
		s.session.Post(ctx, func(now time.Time) error {
			s.finishForget(f, refused, err, now)
			return nil
		})
	})
}

// finishForget answers the request, or schedules another attempt after an error.
func (s *Parker) finishForget(f *forgetRequest, refused map[int]string, err error, now time.Time) {
	s.refreshing = false
	if err != nil {
		s.session.Log.Warn("cannot forget discarded rows; retrying", "error", err)
		f.retryAt = now.Add(time.Second)
		return
	}
	for i, ref := range f.Rows {
		if refused[i] != "" {
			continue
		}
		kept := s.rows[ref.Name]
		if kept != nil && kept.State == parking.Discarded && !kept.busy {
			delete(s.rows, ref.Name)
		}
	}
	s.forgets = s.forgets[1:]
	f.Answer = parking.Answer{Finished: len(f.Rows), Refused: refused, Done: true}
	s.answer(f.activeRequest, s.reserveAnswer(f.activeRequest), now)
}
