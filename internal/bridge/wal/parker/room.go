package parker

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/publish"
)

// space is what a session knows about how full the bucket is.
type space struct {
	room bucket.Room
	// refreshing is set while a background job reads how full the bucket is, or removes entries from it. Only one such job runs at a time.
	refreshing bool
	// unstored is the size in bytes of the entries that were sent to the bucket, and are not acknowledged yet. IsFull counts them too.
	unstored int64
	// storedUpTo is the bucket's highest revision at the last moment when no write was under way. A large row is written as several
	// entries, and any row that is still incomplete has all of its entries above this revision. So entries up to it may be cleaned up: see
	// removable.
	storedUpTo uint64
}

// removable returns the saved checkpoint, for deciding which entries of the bucket may be removed. During writes, its Parked.Upto is
// lowered to before those writes. The parts of a large row are stored before the row's entry. Until that entry follows, they look like
// leftovers of a crash, and removing them would lose the row's content.
func (p *Parker) removable() publish.Checkpoint {
	saved := p.session.Saved()
	if p.unstored > 0 {
		saved.Parked.Upto = min(saved.Parked.Upto, p.storedUpTo)
	}
	return saved
}

// startRefresh reads in the background how full the bucket is. If room is scarce, it also removes entries that are not needed any more.
// It removes nothing while the checkpoint has a phase, as during an initial copy. An interrupted copy reads its rows again, and only the
// entries of released rows keep it from publishing those twice.
func (p *Parker) startRefresh(now time.Time) {
	if p.refreshing || !p.room.IsDue(now) || !p.res.Link.State().Up {
		return
	}
	p.refreshing = true
	saved := p.removable()
	p.session.Spawn(func(ctx context.Context) {
		p.room.Refresh(ctx, p.res, func(ctx context.Context, r *instance.Resources) error {
			if saved.IsCopying() {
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
