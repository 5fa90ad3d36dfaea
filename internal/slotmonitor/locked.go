package slotmonitor

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"
)

// countUnlocked is countUnproven without the outboxes that are known to be locked, each of which would cost a wait. Why then names a lock.
func (b *backlogCounter) countUnlocked(ctx context.Context, conn *pgx.Conn, v *View, s *Slot) (*Backlog, error) {
	unlocked := *b
	unlocked.outboxes = nil
	why := ""
	for _, o := range b.outboxes {
		if lock, locked := b.locks.OnReads(o.Name); locked {
			why = cmp.Or(why, lock.Text)
		} else {
			unlocked.outboxes = append(unlocked.outboxes, o)
		}
	}
	if len(unlocked.outboxes) == 0 {
		return &Backlog{Rows: Unknown(), Age: Unknown(), Why: why}, nil
	}

	all, err := unlocked.countUnproven(ctx, conn, v, s)
	if err == nil {
		all.Why = cmp.Or(all.Why, why)
	}
	return all, err
}
