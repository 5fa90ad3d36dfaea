package parker

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/publish"
)

// space is what a session knows about the room in the bucket.
type space struct {
	room bucket.Room
	// refreshing is set while the room is being read, or entries are being removed.
	refreshing bool
	// unstored is the size in bytes of the rows that are being written.
	unstored int64
	// storedUpTo was the highest revision when last no row was being written.
	storedUpTo uint64
}

// removable returns the checkpoint up to which entries may be removed.
func (p *Parker) removable() publish.Checkpoint {
	saved := p.session.Saved()
	if p.unstored > 0 { // parts are stored before their row, and look abandoned until then
		saved.Parked.Upto = min(saved.Parked.Upto, p.storedUpTo)
	}
	return saved
}

// startRefresh refreshes the room in the background. If room is scarce it also removes old entries, except while the checkpoint has a
// phase: see bucket.IsPassed.
func (p *Parker) startRefresh(now time.Time) {
	if p.refreshing || !p.room.IsDue(now) || !p.res.Link.State().Up {
		return
	}
	p.refreshing = true
	saved := p.removable()
	p.session.Spawn(func(ctx context.Context) {
		p.room.Refresh(ctx, p.res, func(ctx context.Context, r *instance.Resources) error {
			if saved.Phase != "" {
				return nil
			}
			return bucket.RemoveOld(ctx, r, &saved, now)
		})
		p.session.Post(ctx, func(time.Time) error {
			p.refreshing = false
			return nil
		})
	})
}
