package slotlock

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// HolderPIDs is the SQL for the sessions that hold the lock of slot $1.
const HolderPIDs = `SELECT pid FROM pg_locks
	WHERE locktype = 'advisory' AND granted AND objsubid = 2 AND classid = ` + class + `::oid AND objid = hashtext($1)::oid
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`

// HeldError names the walsender of another process that holds the start lock, or the slot.
type HeldError struct {
	Slot string
	PID  int
	// Client describes the process, as far as the role may see it.
	Client string
	// HoldsSlot is set if the walsender also holds the slot.
	HoldsSlot bool
}

// Holder describes the walsender and its client.
func (e *HeldError) Holder() string { return fmt.Sprintf("pid %d (%s)", e.PID, e.Client) }

func (e *HeldError) Error() string {
	if e.HoldsSlot {
		return fmt.Sprintf("slot %s is held by %s: a bridge or a recovery is running", e.Slot, e.Holder())
	}
	return fmt.Sprintf("the start lock of slot %s is held by %s: another process is starting, recovering or removing the source", e.Slot, e.Holder())
}

// CheckFree returns a *HeldError if a walsender holds the lock of a slot. Any role can take any advisory lock, so other sessions do not
// count. A role that may not read the locks sees no holder.
func CheckFree(ctx context.Context, sql *pgx.Conn, slot string) error {
	const query = `SELECT r.pid, concat_ws(', ', r.application_name, 'role ' || r.usename, host(r.client_addr)),
			EXISTS (SELECT FROM pg_replication_slots WHERE slot_name::text = $1 AND active_pid = r.pid)
		FROM pg_stat_replication r WHERE r.pid IN (` + HolderPIDs + `)`
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	held := &HeldError{Slot: slot}
	err := sql.QueryRow(ctx, query, slot).Scan(&held.PID, &held.Client, &held.HoldsSlot)
	switch {
	case errors.Is(err, pgx.ErrNoRows), pgerr.Is(err, pgerr.InsufficientPrivilege):
		return nil
	case err != nil:
		return fmt.Errorf("look for the holder of the start lock of slot %s: %w", slot, err)
	}
	return held
}
