package poller

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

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
func (w *worker) setPolling(ctx context.Context, polling bool) error {
	if w.polling == polling {
		return nil
	}
	w.polling = polling

	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	if polling {
		return pgsession.Set(ctx, w.sql.PgConn(), pollingSettings...)
	}
	return pgsession.Set(ctx, w.sql.PgConn(), usualSettings...)
}

// beginBatch returns the statements that begin a batch. pollingSettings steer the planner to the index of unpublished rows.
// If the table has no such index, the batch undoes that, and lets the planner choose.
func (t *table) beginBatch() string {
	if t.sql.Indexed {
		return beginByIndex
	}
	return beginAsPlanned
}

// begin starts a transaction for work other than a batch. In it, PostgreSQL formats values as it does for logical
// replication, so a row gives the same message as with a slot.
func (w *worker) begin(ctx context.Context) error {
	if err := w.setPolling(ctx, true); err != nil {
		return err
	}
	return w.sql.PgConn().Exec(ctx, beginAsPlanned+"; "+outboxsql.SetLocal(outboxsql.AsReplicated...)).Close()
}

// rollback ends the transaction, if one is open.
func (w *worker) rollback(ctx context.Context) error {
	if w.sql.PgConn().TxStatus() == 'I' {
		return nil
	}
	_, err := w.sql.Exec(ctx, "rollback")
	return err
}
