package parker

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// forgetRequest is a request to forget discarded rows.
type forgetRequest struct {
	*activeRequest
	upto     uint64    // the bridge's newest revision in the bucket when the request was read
	deadline time.Time // until then it waits for a checkpoint that covers upto
	retryAt  time.Time
}

// checkpointWait is how long a request to forget rows waits for a checkpoint, because rows may have been discarded just before.
const checkpointWait = 5 * time.Second

func (s *Parker) beginForget(a *activeRequest, now time.Time) {
	s.forgets = append(s.forgets, &forgetRequest{activeRequest: a, upto: s.session.Publisher.Highest(s.session.Resources.Bucket).Seq, deadline: now.Add(checkpointWait)})
}

// startForget carries out the oldest request to forget rows, in the background.
func (s *Parker) startForget(now time.Time) {
	if len(s.forgets) == 0 || s.refreshing || !s.session.Resources.Link.State().Up {
		return
	}
	f, saved := s.forgets[0], s.removable()
	if now.Before(f.retryAt) || saved.Phase == "" && saved.Parked.Upto < f.upto && now.Before(f.deadline) {
		return
	}
	s.refreshing = true
	s.session.Spawn(func(ctx context.Context) {
		refused := map[int]string{}
		err := bucket.Forget(ctx, s.session.Resources, &saved, f.Rows, refused, func() {})
		s.session.Post(ctx, func(now time.Time) error {
			s.finishForget(f, refused, err, now)
			return nil
		})
	})
}

// finishForget answers the request, or schedules another attempt after an error.
func (s *Parker) finishForget(f *forgetRequest, refused map[int]string, err error, now time.Time) {
	if s.refreshing = false; err != nil {
		s.session.Log.Warn("cannot forget discarded rows; retrying", "error", err)
		f.retryAt = now.Add(time.Second)
		return
	}
	for i, ref := range f.Rows {
		if kept := s.rows[ref.Name]; refused[i] == "" && kept != nil && kept.State == parking.Discarded && !kept.busy {
			delete(s.rows, ref.Name)
		}
	}
	s.forgets, f.Answer = s.forgets[1:], parking.Answer{Finished: len(f.Rows), Refused: refused, Done: true}
	s.answer(f.activeRequest, s.lateAnswer(f.activeRequest), now)
}
