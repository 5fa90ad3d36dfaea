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

// A change that was too large to be read is parked with its key and its place. Its retry is a repair: it publishes the row as it is then,
// under the change's id. Older states may follow from the changes behind it, but the last of those leads to the present again.
//
// A change that was read, but is too large for a message, is parked whole. Its retry publishes it if the limit was raised, and otherwise
// repairs it too.

// needsRepair reports whether r, which was read from the parked row, is a change that its retry has just found too large for a message.
func (p *parkedRow) needsRepair(r *inflight.Row) bool {
	isFailedChange := r.Unpublishable != nil && r.Outbox.Changes != nil && !p.Marker
	if !isFailedChange {
		return false
	}
	// Only a command's retry repairs a change, and it does so only once.
	if p.tooLarge || !p.isRequested() {
		return false
	}
	_, reason := publish.Classify(r.Unpublishable)
	return reason == publish.ReasonTooLarge
}

// extendRetry applies the retry of a change to the later changes of its row. All of them have the same fix.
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

// longestValue returns the bytes above which a parked value of a table is not loaded, because a repair replaces it; 0 for an outbox. The
// bucket escapes the JSON of a change again, which may double it.
func (f fetcher) longestValue(table string) int {
	if o := f.res.Source.Outbox(table); o == nil || o.Changes == nil {
		return 0
	}
	return 2 * f.res.Pool.ChangeLimits().JSON()
}

// repair replaces the row of a change, or makes it Unpublishable. It never fails the batch, which has rows of other tables. why is the
// reason for which the change is incomplete. item.row must not be nil. It runs outside the loop, and sets item.readAt, which startRelease
// saves in the checkpoint before the row is published.
func (f fetcher) repair(ctx context.Context, sql *source.LazySQL, item *fetched, why string) {
	lost, p := item.row, item.kept.Row
	if !item.requested { // it has only waited behind a marker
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

// flushedEnd returns the end of the WAL, once it is flushed.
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
	case len(chunk.Rows) == 0 || !slices.Equal(chunk.Last, key): // an equal key in another spelling is another aggregate
		return key, nil, nil
	case chunk.TooLarge[0] != nil:
		return nil, nil, chunk.TooLarge[0]
	}
	return key, chunk.Rows[0], nil
}
