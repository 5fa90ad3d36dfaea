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
	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// sample holds ids of rows that the snapshot has seen, and that the copy has not read yet. TRUNCATE and a dropped partition take rows
// from every snapshot. A lock would prevent that, but the application would wait behind it for the whole copy.
type sample struct {
	unread map[string]bool
	// more means that the outbox had other rows too.
	more bool
}

// takeSamples reads a sample of each outbox that keeps its rows, and keeps no lock. tx must have outboxsql.Savepoint, and may have failed since.
// A sample is empty if the table cannot be read quickly: the copy reports its errors.
func takeSamples(ctx context.Context, s *pipeline.Session, tx pgx.Tx, outboxes []*source.Outbox, described source.Described) (map[*source.Outbox]sample, error) {
	if _, err := tx.Exec(ctx, outboxsql.Unlock); err != nil {
		return nil, err
	}
	surveyed, _ := outboxsql.Survey(ctx, tx, s.Resources.Source.OutboxNames()) // after an error, each outbox is asked for its partitions

	samples := map[*source.Outbox]sample{}
	for _, o := range outboxes {
		if o.Replayable() != nil {
			continue
		}
		ids, more, _ := sampleIDs(ctx, tx, o, described.Fitting(o), surveyed[o.Table.Name], records.MostIDs(s.Resources.Conn))
		samples[o] = sample{unread: map[string]bool{}, more: more}
		for _, id := range slices.DeleteFunc(ids, func(id string) bool { return !outboxsql.IsListable(id) }) {
			samples[o].unread[id] = true
		}
	}
	_, err := tx.Exec(ctx, outboxsql.Unlock) // this also reports a lost connection
	return samples, err
}

// sampleIDs unlocks the outbox before this one, and then does what outboxsql.SamplePending does. t may be nil.
func sampleIDs(ctx context.Context, tx pgx.Tx, o *source.Outbox, t *outboxsql.Table, s outboxsql.Surveyed, most int) (ids []string, more bool, err error) {
	timeout := outboxsql.SetLocal("statement_timeout = 2s") // until the next Unlock
	isOneTable := s.Table != 0 && !s.HasParts
	postgresConverts := charset.Of(tx.Conn().PgConn()) == nil
	if t != nil && isOneTable && postgresConverts {
		return outboxsql.SampleWhole(ctx, tx, t, s.Table, most, outboxsql.Unlock, timeout)
	}

	if _, err := tx.Exec(ctx, outboxsql.Unlock+"; "+timeout); err != nil {
		return nil, false, err
	}
	if t, err = outboxsql.OpenToRead(ctx, tx, o.Spec()); err != nil {
		return nil, false, err
	}
	return outboxsql.SamplePending(ctx, tx, t, most)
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
