package parker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A change of a published table may be too large in two ways:
//
//   - It is too large to be read. It is parked without all of its values, so it can never be published as it was.
//   - It was read, but does not fit into a message. It is parked whole, and a retry publishes it if the limit was raised.
//
// If a retry cannot publish the change itself, it makes a repair: it reads the row from its table, and publishes that present state under
// the change's id. For example, version 1 of a row is parked, and versions 2 and 3 wait behind it. Consumers get 3 (the repair), 2 and 3.
// So they may see an older state for a moment, but they end with the present one.

// needsRepair reports whether a parked change is to be replaced by the present state of its table row. That is so if a command has asked
// for its retry, and the change has just turned out too large for a message again. r is the change as it was read from the bucket.
func (p *parkedRow) needsRepair(r *inflight.Row) bool {
	isFailedChange := r.Unpublishable != nil && r.Outbox.Changes != nil && !p.Marker
	if !isFailedChange {
		return false
	}
	// A change is repaired only if a command has asked for its retry. And if the repair was too large as well, there is no second one.
	if p.tooLarge || !p.isRequested() {
		return false
	}
	_, reason := publish.Classify(r.Unpublishable)
	return reason == publish.ReasonTooLarge
}

// extendRetry makes the retry of a change also retry all later changes of the same table row. They usually have the same fault, such as
// one value that is too large, and the operator would otherwise have to retry each. The rows of an outbox are independent events, and
// the queue of a whole table mixes many table rows, so nothing is extended there.
func (q *parkedQueue) extendRetry() {
	if q.table || q.outbox == nil || q.outbox.Changes == nil {
		return
	}
	retried := false
	for _, kept := range q.rows {
		kept.follows = kept.follows || retried
		if kept.request != nil && kept.request.Action == parking.Retry {
			retried = true
		}
	}
}

// longestValue returns the size in bytes above which a parked value is not loaded from the bucket. A change with such a value cannot fit
// into a message, so a repair will read the row from its table anyway. The limit is twice that of a change's JSON, because the bucket
// escapes that JSON once more. For an outbox the result is 0, which means no limit.
func (f fetcher) longestValue(table string) int {
	if o := f.res.Source.Outbox(table); o == nil || o.Changes == nil {
		return 0
	}
	return 2 * f.res.Pool.ChangeLimits().JSON()
}

// repair replaces item.row, a change that cannot be published as it was parked, by the present state of its table row. It does so only
// if a command has asked for the retry. Otherwise the row becomes Unpublishable with the reason why, which was recorded when it was
// parked. An error in reading the table also makes only this row Unpublishable, so that the rest of the batch goes on.
//
// The present state may be newer than anything that the slot has sent. So repair sets item.readAt, and startRelease saves that LSN in
// the checkpoint before the row is published. If a failover loses that WAL, the next start notices it. repair runs outside the loop.
// item.row must not be nil.
func (f fetcher) repair(ctx context.Context, sql *source.LazySQL, item *fetched, why string) {
	lost, p := item.row, item.kept.Row
	if !item.requested { // it has only waited for its turn, and no command has asked for a repair
		lost.Unpublishable = errors.New(why)
		return
	}
	key, present, err := f.readPresent(ctx, sql, lost)
	if err == nil {
		item.readAt, err = flushedEnd(ctx, sql)
	}
	lost.Unpublishable = err
	if err != nil {
		return
	}
	c := lost.Outbox.Shape.Repair(&lost.Event, key, present)
	origin := inflight.Origin{Position: p.Position, CommittedAt: p.Content.CommittedAt, Late: event.LateRepair, Run: p.Run}
	item.row = f.res.Pool.Row(inflight.ChangeRecord(lost.Outbox, c, origin))
	item.row.Pub.OutOfOrder = true
}

// flushedEnd returns the present end of the WAL. It first waits until the WAL is flushed up to there, so that a crash of PostgreSQL
// cannot lose that position.
func flushedEnd(ctx context.Context, sql *source.LazySQL) (decoder.LSN, error) {
	conn, err := sql.Conn(ctx)
	if err != nil {
		return 0, err
	}
	end, err := outboxsql.InsertLSN(ctx, conn)
	if err != nil {
		return 0, err
	}
	return end, outboxsql.FlushWAL(ctx, conn, end)
}

// readPresent returns the key of a change, and the table's row with that key; nil if there is none.
func (f fetcher) readPresent(ctx context.Context, sql *source.LazySQL, r *inflight.Row) (key []string, row decoder.Tuple, err error) {
	shape, most := r.Outbox.Shape, int(f.res.Config.Publish.MaxRow)
	if shape == nil {
		return nil, nil, fmt.Errorf("table %s is not published at present: see tidegate doctor", r.Outbox.Table.Name)
	}
	if key, err = shape.ParseKey(r.Event.AggregateID); err != nil {
		return nil, nil, err
	}
	conn, err := sql.Conn(ctx)
	if err != nil {
		return nil, nil, err
	}
	chunk, err := catalog.ReadChunk(ctx, conn, catalog.ChunkQuery{Shape: shape, Keys: [][]string{key}, Rows: 1, MaxRow: most})
	switch {
	case err != nil:
		return nil, nil, err
	case chunk.Rewritten:
		return nil, nil, fmt.Errorf("table %s was being rewritten: retry again", shape.Name)
	case len(chunk.Rows) == 0 || !slices.Equal(chunk.Last, key):
		// The table has no row with this key any more. A row whose key is only equal does not count: 1.0 also finds 1.00, but that is
		// another aggregate.
		return key, nil, nil
	case chunk.TooLarge[0] != nil:
		return nil, nil, chunk.TooLarge[0]
	}
	return key, chunk.Rows[0], nil
}
