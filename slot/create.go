package slot

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
)

// cleanupTimeout limits the removal of an abandoned slot, and each query for blocking transactions.
const cleanupTimeout = 10 * time.Second

// Created is a slot that was just created.
type Created struct {
	// ConsistentPoint is the slot's first confirmed_flush_lsn. Transactions that commit after it are
	// in the stream, earlier ones in the snapshot.
	ConsistentPoint decoder.LSN
	// Snapshot is the name for SET TRANSACTION SNAPSHOT, valid until Release. It is "" if none was requested.
	Snapshot string

	loan *slotlock.Loan
}

// Release drops the snapshot. Transactions that have imported it keep it. Release may be called more than once.
func (c *Created) Release() {
	if c.loan != nil {
		c.loan.Return()
	}
}

// CreateTimeoutError means that creating the slot took too long. Blockers are the transactions it waited for. The slot was
// removed, unless a wrapping error reports that it may be left behind.
type CreateTimeoutError struct {
	Slot  string
	After time.Duration
	// Blockers has the oldest transaction first.
	Blockers []Blocker
}

func (e *CreateTimeoutError) Error() string {
	who := make([]string, len(e.Blockers))
	for i, b := range e.Blockers {
		who[i] = b.String()
	}
	if len(who) == 0 {
		who = []string{"none is open now"}
	}
	return fmt.Sprintf("create slot %s: timed out after %s waiting for open transactions that have written: %s",
		e.Slot, e.After, strings.Join(who, "; "))
}

// Hint returns how to end the blocking transaction.
func (e *CreateTimeoutError) Hint() string {
	if len(e.Blockers) == 0 {
		return "start again"
	}
	oldest := e.Blockers[0]
	if oldest.Prepared != "" {
		return fmt.Sprintf("COMMIT PREPARED or ROLLBACK PREPARED %s, then start again", pgquote.Literal(oldest.Prepared))
	}
	return fmt.Sprintf("let the transaction end, then start again. If its owner agrees that its work is rolled back, pg_terminate_backend(%d) ends it", oldest.PID)
}

// CreateSlot creates the slot and, with export, a snapshot that meets the stream without gap or overlap. The publication must
// exist. PostgreSQL first waits for all open transactions that have written. After Config.CreateTimeout, or when ctx ends,
// CreateSlot removes the slot and returns an error. If open transactions have too many savepoints for a snapshot, the error is a
// *RefusedError that names them. No slot is left then, and another call may succeed. A caller that has lost lock creates nothing.
func CreateSlot(ctx context.Context, lock *slotlock.Lock, c Config, export bool) (*Created, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	sql, err := ConnectSQL(ctx, c, "create")
	if err != nil {
		return nil, err
	}
	defer pgsession.Close(sql)
	var version int
	if err := sql.QueryRow(ctx, `SELECT current_setting('server_version_num')::int`).Scan(&version); err != nil {
		return nil, fmt.Errorf("create slot %s: %w", c.Slot, classify(err, c))
	}
	loan, err := connectForCreation(ctx, lock, c, export)
	if err != nil {
		return nil, err
	}
	created, err := creation{c, sql, loan.Conn}.run(ctx, createCommand(c, version, export))
	if err != nil || !export {
		loan.Return()
	}
	if err != nil {
		return nil, err
	}
	created.loan = loan
	return created, nil
}

// connectForCreation returns the connection on which the slot is created, or slotlock.ErrLost. The caller returns the loan.
func connectForCreation(ctx context.Context, lock *slotlock.Lock, c Config, export bool) (*slotlock.Loan, error) {
	if !export {
		return borrowReplication(ctx, lock, c) // the command fails if the lock is lost, so it needs no check
	}
	// An exported snapshot lasts only until the next command of its connection, and the lock pings its own. So open a second one.
	loan, err := borrowReplication(ctx, slotlock.None, c)
	if err != nil {
		return nil, err
	}
	if err := lock.Check(ctx); err != nil { // only now, because connecting may take long
		loan.Return()
		return nil, err
	}
	return loan, nil
}

// createCommand returns the command in the syntax of PostgreSQL 13, unless FAILOVER is wanted.
func createCommand(c Config, version int, export bool) string {
	command := "CREATE_REPLICATION_SLOT " + pgquote.Ident(c.Slot) + " LOGICAL " + Plugin
	snapshot := "nothing"
	if export {
		snapshot = "export"
	}
	switch {
	case version >= 170000 && c.Failover != "off":
		return command + " (SNAPSHOT '" + snapshot + "', FAILOVER true)"
	case export:
		return command + " EXPORT_SNAPSHOT"
	}
	return command + " NOEXPORT_SNAPSHOT"
}

// creation is one attempt to create a slot on pg. The second connection, sql, is for watching it and cleaning up.
type creation struct {
	cfg Config
	sql *pgx.Conn
	pg  *pgconn.PgConn
}

type creationResult struct {
	slot pglogrepl.CreateReplicationSlotResult
	err  error
}

// run sends the command, and waits for its result, the timeout or the end of ctx. The command itself is not cancelled with ctx: giveUp
// terminates its walsender, and needs the result to know whether the slot is ours to drop. The caller closes both connections.
func (c creation) run(ctx context.Context, command string) (*Created, error) {
	done := make(chan creationResult, 1)
	go func() {
		slot, err := pglogrepl.ParseCreateReplicationSlot(c.pg.Exec(context.WithoutCancel(ctx), command))
		done <- creationResult{slot, err}
	}()
	timer := time.NewTimer(c.cfg.createTimeout())
	ticker := time.NewTicker(time.Second)
	defer timer.Stop()
	defer ticker.Stop()
	for {
		select {
		case r := <-done:
			if isSnapshotTooLarge(r.err) {
				return nil, c.explainLargeSnapshot(ctx, r.err)
			}
			return c.finish(r)
		case <-ticker.C:
			c.reportBlockers(ctx)
		case <-timer.C:
			blockers, err := Blockers(ctx, c.sql, c.pg.PID())
			return nil, c.giveUp(ctx, done, errors.Join(&CreateTimeoutError{c.cfg.Slot, c.cfg.createTimeout(), blockers}, err))
		case <-ctx.Done():
			return nil, c.giveUp(ctx, done, context.Cause(ctx))
		}
	}
}

// reportBlockers passes the blocking transactions to Config.CreateWaits. If they cannot be read it does nothing, because then the creation
// itself fails too. It ignores a cancelled ctx: ending the query would close the connection that giveUp needs to remove the slot.
func (c creation) reportBlockers(ctx context.Context) {
	if c.cfg.CreateWaits == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if blockers, err := Blockers(ctx, c.sql, c.pg.PID()); err == nil && len(blockers) > 0 {
		c.cfg.CreateWaits(blockers)
	}
}

func (c creation) finish(r creationResult) (*Created, error) {
	if r.err != nil {
		return nil, fmt.Errorf("create slot %s: %w", c.cfg.Slot, classify(r.err, c.cfg))
	}
	point, err := decoder.ParseLSN(r.slot.ConsistentPoint)
	if err != nil {
		return nil, fmt.Errorf("create slot %s: %w", c.cfg.Slot, err)
	}
	return &Created{ConsistentPoint: point, Snapshot: r.slot.SnapshotName}, nil
}

// giveUp ends the creation and removes the slot. It returns why, with a warning if the slot may be left behind.
func (c creation) giveUp(ctx context.Context, done <-chan creationResult, why error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if err := c.undo(ctx, done); err != nil {
		return fmt.Errorf("%w (the slot may still exist: %w; look for %s in pg_replication_slots, and find out whether another program created it before you drop it)", why, err, c.cfg.Slot)
	}
	return why
}

// undo terminates the creation, and drops the slot if one of its LSNs proves that this creation has made it. The server itself removes a
// slot whose creation has not finished, and another process may have created one of the same name since.
func (c creation) undo(ctx context.Context, done <-chan creationResult) error {
	const reserved = `SELECT coalesce(min(restart_lsn::text), '') FROM pg_replication_slots WHERE slot_name = $1 AND active_pid = $2`
	var restart string
	err := c.sql.QueryRow(ctx, reserved, c.cfg.Slot, int32(c.pg.PID())).Scan(&restart)
	if err == nil {
		err = c.terminate(ctx)
	}
	if err != nil {
		_ = c.pg.Conn().Close() // the command must end before its connection is used or closed
		<-done
		return err
	}

	result := <-done
	if pgerr.Is(result.err, duplicateObject) { // the slot existed before
		return nil
	}

	const drop = `SELECT count(*), count(CASE WHEN restart_lsn::text = $2 OR confirmed_flush_lsn::text = $3 THEN pg_drop_replication_slot(slot_name) END)
		FROM pg_replication_slots WHERE slot_name = $1`
	var found, dropped int
	err = c.sql.QueryRow(ctx, drop, c.cfg.Slot, restart, result.slot.ConsistentPoint).Scan(&found, &dropped)
	if err == nil && dropped < found {
		return errors.New("nothing shows that this process has created it")
	}
	return err
}

// terminate ends the walsender that is creating the slot, and waits until it is gone.
func (c creation) terminate(ctx context.Context) error {
	for {
		var alive bool
		err := c.sql.QueryRow(ctx, `SELECT count(pg_terminate_backend(pid)) > 0 FROM pg_stat_activity WHERE pid = $1`,
			int32(c.pg.PID())).Scan(&alive)
		if err != nil || !alive {
			return err
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}
