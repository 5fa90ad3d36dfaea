package remove

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// maxSessionName is the length at which PostgreSQL cuts an application_name.
const maxSessionName = 63

// checkWaitingBridge looks for a bridge that waits, and therefore holds no slot and renews no claim.
// A session that is certainly a bridge's is an error. One that may be is a risk, which --force accepts.
func (r *Removal) checkWaitingBridge(ctx context.Context) error {
	name := r.sessionName(r.source.GuardPurpose())
	pid, err := r.findSession(ctx, name)
	if err != nil {
		return err
	}
	// A name that was cut may be another program's.
	provesBridge := len(name) < maxSessionName
	if pid != 0 && provesBridge {
		hint := fmt.Sprintf("stop all its instances first. If the session has outlived its bridge, end it: SELECT pg_terminate_backend(%d)", pid)
		return refusal(hint, "a bridge of source %s is running: PostgreSQL has its session %s (pid %d)", r.Source, name, pid)
	}
	if pid == 0 && r.ownsSlot() {
		name = r.sessionName("guard") // of a monitor
		pid, err = r.findSession(ctx, name)
	}
	if pid != 0 {
		r.risk("session %s (pid %d) may be that of a waiting bridge. First stop all bridges of the source, and tidegate monitor. "+
			"If a pooler has kept the session after that, end it: SELECT pg_terminate_backend(%d)", name, pid, pid)
	}
	return err
}

// findDeliver looks for a running tidegate deliver. It sees none that has its inbox in another database.
func (r *Removal) findDeliver(ctx context.Context) (err error) {
	r.DeliverPID, err = r.findSession(ctx, receiver.DeliverSession)
	return err
}

// sessionName returns the application_name that slot.ConnectSQL sets.
func (r *Removal) sessionName(purpose string) string {
	name := "tidegate_" + r.source.Slot.Slot + "_" + purpose
	return name[:min(len(name), maxSessionName)]
}

// findSession returns the pid of another session of this database with that name, or 0.
func (r *Removal) findSession(ctx context.Context, name string) (pid int, err error) {
	const query = `SELECT coalesce(min(pid), 0) FROM pg_stat_activity
		WHERE datname = current_database() AND application_name = $1 AND pid <> pg_backend_pid()`
	if err := r.sql.QueryRow(ctx, query, name).Scan(&pid); err != nil {
		return 0, fmt.Errorf("look for session %s: %w", name, err)
	}
	return pid, nil
}
