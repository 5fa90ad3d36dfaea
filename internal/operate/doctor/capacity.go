package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
)

func checkCapacity(ctx context.Context, f *Facts) []Finding {
	return []Finding{f.roomForSlot().of("slots"), f.roomForWalsenders(ctx).of("walsenders")}
}

// roomForSlot checks that the slot exists, or that one more fits.
func (f *Facts) roomForSlot() Finding {
	const setting = "max_replication_slots"
	limit, err := strconv.Atoi(f.database.settings[setting])
	if err != nil {
		return couldNotCheck(setting, err)
	}

	seen := fmt.Sprintf("%d of %d in use (%s)", len(f.database.slots), limit, setting)
	if len(f.database.slots) < limit || f.server.Slot != nil {
		return ok("%s", seen)
	}
	for _, s := range f.database.slots {
		if !s.Active {
			seen += fmt.Sprintf("; slot %s is inactive", s.Name)
		}
	}
	return found(Fail, seen, f.orPoll(f.raise(setting, limit)...)...)
}

// roomForWalsenders checks that other programs leave the bridge enough walsenders. One holds the start lock, and then streams. A start that
// copies rows exports its snapshot on a second one.
func (f *Facts) roomForWalsenders(ctx context.Context) Finding {
	const setting = "max_wal_senders"
	limit, err := strconv.Atoi(f.database.settings[setting])
	if err != nil {
		return couldNotCheck(setting, err)
	}

	seen := fmt.Sprintf("%d of %d in use (%s)", f.database.walsenders, limit, setting)
	slotIsRead := f.server.Slot != nil && f.server.Slot.ActivePID != 0
	available := limit - f.database.walsenders + f.database.ownWalsenders
	raise := f.raise(setting, limit)
	switch {
	case available >= 2:
		return ok("%s", seen)
	case available < 1 && !slotIsRead:
		return found(Fail, seen, f.orPoll(raise...)...)
	}

	switch copies, err := f.willCopy(ctx); {
	case err != nil:
		return found(Unknown, seen+": too few if the next start copies rows, which could not be checked", raise...)
	case copies:
		return found(Fail, seen+", but the next start needs two walsenders, because it copies rows from a snapshot", f.orPoll(raise...)...)
	case f.config.Slot.OnLost == "replay":
		return found(Warn, seen+", but slot.on_lost: replay needs two walsenders to replace a lost slot", raise...)
	}
	return ok("%s; a recovery from a lost slot would need two", seen)
}

// willCopy asks run's own code whether the next start copies rows. Other checks report the cause of an error.
func (f *Facts) willCopy(ctx context.Context) (bool, error) {
	if err := cmp.Or(f.natsErr, f.checkpointErr); err != nil {
		return false, err
	}
	return start.WillCopy(ctx, f.source, f.sql, f.nats, f.server, f.stored)
}

// raise returns the steps that double a limit of the server.
func (f *Facts) raise(setting string, limit int) []Step {
	return f.setting(setting, strconv.Itoa(max(limit, 5)*2), true)
}
