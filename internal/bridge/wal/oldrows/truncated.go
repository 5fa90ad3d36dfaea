package oldrows

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// sample holds ids of rows that the snapshot has seen, and that the copy has not read yet. TRUNCATE and a dropped partition take rows
// from every snapshot. A lock would prevent that, but the application would wait behind it for the whole copy.
type sample struct {
	unread map[string]bool
	// more means that the outbox had other rows too.
	more bool
}

// takeSample reads a sample of an outbox, and keeps no lock. It is empty if the table cannot be read quickly: the copy reports its errors.
func takeSample(ctx context.Context, s *pipeline.Session, tx pgx.Tx, o *source.Outbox) (sample, error) {
	taken := sample{unread: map[string]bool{}}
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return taken, err
	}
	var t *outboxsql.Table
	if _, err = savepoint.Exec(ctx, outboxsql.SetLocal("statement_timeout = 2s")); err == nil {
		t, err = outboxsql.OpenToRead(ctx, savepoint, o.Spec())
	}
	if err == nil {
		var ids []string
		ids, taken.more, _ = outboxsql.SamplePending(ctx, savepoint, t, records.MostIDs(s.Resources.Conn))
		for _, id := range slices.DeleteFunc(ids, func(id string) bool { return !outboxsql.IsListable(id) }) {
			taken.unread[id] = true
		}
	}
	return taken, savepoint.Rollback(ctx)
}

// drop removes a row that the copy has read.
func (s sample) drop(b *event.Binding, row decoder.Tuple) {
	if len(s.unread) > 0 {
		delete(s.unread, string(outboxsql.IDIn(b, row)))
	}
}

// recordLost records the unread rows that the table no longer has.
func (s sample) recordLost(ctx context.Context, session *pipeline.Session, o *source.Outbox) error {
	if len(s.unread) == 0 {
		return nil
	}
	res := session.Resources
	now, err := res.Source.ConnectSQL(ctx, "snapshot_now")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, now)
	return unsent.Losses{Source: res.Source, SQL: now, NATS: res.Conn, Outbox: o}.Add(ctx, slices.Collect(maps.Keys(s.unread)), s.more)
}

// warnIfRewritten reports whether err says that a table has new files, and logs what that may have cost.
func warnIfRewritten(log *slog.Logger, err error) bool {
	rewritten, is := errors.AsType[*outboxsql.RewrittenError](err)
	if is {
		log.Warn("an outbox was truncated or rewritten before it was copied; truncated rows are not published", "table", rewritten.Table,
			"hint", "after a TRUNCATE, write the events again if consumers need them")
	}
	return is
}
