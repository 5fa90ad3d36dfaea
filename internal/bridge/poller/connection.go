package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// connection is a worker's connection to PostgreSQL, and owns its settings and its lock. It belongs to the worker's goroutine. That starts
// others to write batch records and to ping, and while they run, everyone goes through withSQL.
type connection struct {
	*pgx.Conn
	// polling is set while the connection has pollingSettings, such as a short lock_timeout. Otherwise it has usualSettings.
	polling bool
	// inUse is a mutex. It is a channel, so that a goroutine can stop waiting when its context ends: see withSQL.
	inUse chan struct{}
}

// pollingSettings are set for a worker's whole connection, and not for each transaction. So a search, which runs outside a
// transaction, has them too.
var pollingSettings = []pgsession.Setting{
	// A poller gives up waiting for a lock well before deadlock_timeout, which is 1 s by default. So if it deadlocks with the application,
	// it is the poller that gives way. Otherwise PostgreSQL might cancel the application's statement.
	{Name: "lock_timeout", Value: "250ms"},
	// If this instance hangs or its host vanishes during a batch, the server ends the transaction after this time. That frees the
	// partitions for other instances.
	{Name: "idle_in_transaction_session_timeout", Value: "60s"},
	// These two make the planner read the index of unpublished rows in order, even if the table's statistics are old: see
	// outboxsql.Polling.Settings.
	{Name: "enable_sort", Value: "off"},
	{Name: "enable_bitmapscan", Value: "off"},
}

// usualSettings undo pollingSettings, for statements that may wait for a lock.
var usualSettings = []pgsession.Setting{
	{Name: "lock_timeout", Value: "0"},
	{Name: "idle_in_transaction_session_timeout", Value: "0"},
	{Name: "enable_sort"},
	{Name: "enable_bitmapscan"},
}

const (
	// The isolation level is named, because the role's default may be a higher one. With that, a batch would read in a snapshot from
	// before it got its locks, and would not see the marks of the batch before it.
	beginByIndex   = "BEGIN ISOLATION LEVEL READ COMMITTED"
	beginAsPlanned = beginByIndex + "; " + outboxsql.UndoSettings
)

// setPolling switches the connection between two sets of settings. With true it gets pollingSettings, among them a short lock_timeout. With
// false it gets usualSettings, so that statements may wait for locks. It sends nothing if the connection has them already. Call it outside
// a transaction, whose rollback would undo it.
func (db *connection) setPolling(ctx context.Context, polling bool) error {
	if db.polling == polling {
		return nil
	}
	db.polling = polling

	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	if polling {
		return pgsession.Set(ctx, db.PgConn(), pollingSettings...)
	}
	return pgsession.Set(ctx, db.PgConn(), usualSettings...)
}

// begin starts a transaction for work other than a batch. In it, PostgreSQL formats values as it does for logical
// replication, so a row gives the same message as with a slot.
func (db *connection) begin(ctx context.Context) error {
	if err := db.setPolling(ctx, true); err != nil {
		return err
	}
	return db.PgConn().Exec(ctx, beginAsPlanned+"; "+outboxsql.SetLocal(outboxsql.AsReplicated...)).Close()
}

// rollback ends the transaction, if one is open.
func (db *connection) rollback(ctx context.Context) error {
	if db.PgConn().TxStatus() == 'I' {
		return nil
	}
	_, err := db.Exec(ctx, "rollback")
	return err
}

// withSQL calls use while no other goroutine uses the connection. That is needed while a batch sends, because another goroutine then
// pings PostgreSQL on that connection: see whileLocked.
func (db *connection) withSQL(ctx context.Context, use func() error) error {
	select {
	case db.inUse <- struct{}{}:
		defer func() { <-db.inUse }()
		return use()
	case <-ctx.Done():
		return errorpolicy.FromNATS(errUnknownOutcome)
	}
}

// ping is a statement that does nothing. If PostgreSQL answers it, the connection is alive, so the batch's transaction still has its locks.
const ping = "-- ping"

// confirmLocks checks that the batch still has its locks, by a ping in its transaction. PostgreSQL must answer within maxLease.
func (db *connection) confirmLocks(ctx context.Context) error {
	return db.confirmLocksBy(ctx, ping, time.Now().Add(maxLease))
}

// confirmLocksBy is confirmLocks with a given statement and deadline. It goes on if ctx ends, for example at a shutdown.
// Cancelling the statement would close the connection, and the rows that are already stored could not be marked.
func (db *connection) confirmLocksBy(ctx context.Context, statement string, deadline time.Time) error {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()
	if err := db.withSQL(ctx, func() error { return db.PgConn().Exec(ctx, statement).Close() }); err != nil {
		return fmt.Errorf("confirm with PostgreSQL that the batch still has its locks: %w", err)
	}
	return nil
}
