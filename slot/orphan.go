package slot

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
)

// Walsender identifies a server process, even if its PID is used again: the start time then differs. The zero value means none.
type Walsender struct {
	PID int
	// Since is backend_start in microseconds, or 0 if the role may not see it.
	Since int64
}

// Walsender returns the process that serves the session, once Start has returned.
func (s *Stream) Walsender() Walsender { return s.walsender }

// TerminateOrphan terminates w if it still holds the slot or its start lock, and reports whether it did. If a client vanishes
// without closing the connection, the server keeps its walsender until wal_sender_timeout has passed. w must
// belong to a finished session of this process, so that no other client's walsender is ever terminated.
// If conn has another role than the walsender, that role needs pg_signal_backend.
func TerminateOrphan(ctx context.Context, conn *pgx.Conn, c Config, w Walsender) (ended bool, err error) {
	if w.PID == 0 || w.Since == 0 {
		return false, nil
	}
	const query = `
		SELECT count(*) FILTER (WHERE pg_terminate_backend(a.pid)) > 0
		FROM pg_stat_activity a
		WHERE a.pid = $2 AND ` + slotlock.BackendStart + ` = $3
			AND a.pid IN (SELECT active_pid FROM pg_replication_slots WHERE slot_name::text = $1 UNION ` + slotlock.HolderPIDs + `)`
	if err := conn.QueryRow(ctx, query, c.Slot, int32(w.PID), w.Since).Scan(&ended); err != nil {
		return false, fmt.Errorf("terminate orphaned walsender %d of slot %s: %w", w.PID, c.Slot, classify(err, c))
	}
	return ended, nil
}
