package inbox

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// showWaitingSQL stores why the events wait. A NULL in $3 removes that.
const showWaitingSQL = `WITH shown AS (UPDATE tidegate_inbox.reader SET waits_for = $3::text::jsonb || jsonb_build_object('at', now())
		WHERE consumer = $1 AND holder = $2::uuid RETURNING 1)
	SELECT count(*) FROM shown WHERE ` + limitIdleSQL

// renewed is called after each renewal of the lease, with the time at which that began. It lets await hand out turns for the length of a
// lease, and stores or removes the reason why events wait. Only heartbeat calls it.
func (s *sender) renewed(ctx context.Context, conn Store, began time.Time) {
	s.leasedAt.Store(&began)

	w := s.session.receiver.Waiting()
	waits := w.Cause != ""
	if waits {
		s.waitedAt.Store(&began)
	}

	// A rate limit makes events wait for moments, which nobody needs to see.
	lasts := waits && time.Since(w.Since) >= s.session.beat
	if !lasts && !s.shown {
		return
	}
	if err := s.showWaiting(ctx, conn, w, lasts); err != nil {
		s.session.log.Warn("cannot record why events wait", "error", err)
	}
	s.shown = lasts
}

// showWaiting stores w for tidegate consumers, or removes it. It does nothing if the table has no column for that.
func (s *sender) showWaiting(ctx context.Context, conn Store, w receiver.Wait, show bool) (err error) {
	var hasColumn bool
	if err := query(ctx, conn, []any{&hasColumn}, "SELECT "+receiver.HasWaitingSQL); err != nil || !hasColumn {
		return err
	}

	var shown any
	if show {
		if w.Reason, err = s.session.errorText(ctx, errors.New(cmp.Or(w.Quoted, w.Reason))); err != nil {
			return err
		}
		shown = toJSON(w)
	}
	return query(ctx, conn, []any{new(int)}, showWaitingSQL, s.session.cfg.Name, s.session.lease.holder, shown)
}
