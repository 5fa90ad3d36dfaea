package parker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/changes"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/table"
)

// A change that was too large to be read is parked with what is known of it. Its retry publishes the row as it is then, under the change's
// id. Older states may follow from the changes behind it, but the last of those leads to the present again.

// markIncomplete records why the parked values of a change must not be published.
func markIncomplete(c *parking.Content, why error) {
	c.Columns = append(slices.Clip(c.Columns), event.Column{Name: parking.IncompleteColumn, TypeOID: pgtype.TextOID})
	c.Values = append(slices.Clip(c.Values), decoder.Value{Kind: decoder.ValueText, Data: []byte(why.Error())})
}

// repair replaces the row of an incomplete change, or makes it Unpublishable. It never fails the batch, which has rows of other tables.
func (b resources) repair(ctx context.Context, sql *source.LazySQL, f *fetched) {
	lost, p := f.row, f.kept.Row
	if !f.requested { // it has only waited behind a marker
		lost.Unpublishable = errors.New(p.Content.Incomplete())
		return
	}
	key, present, err := b.readPresent(ctx, sql, lost)
	if err == nil {
		f.readAt, err = flushedEnd(ctx, sql)
	}
	if lost.Unpublishable = err; err != nil {
		return
	}
	c := lost.Outbox.Shape.Repair(&lost.Event, key, present)
	origin := inflight.Origin{Position: p.Position, CommittedAt: p.Content.CommittedAt, Late: event.LateRepair, Run: p.Run}
	f.row = b.Pool.Row(inflight.ChangeRecord(lost.Outbox, c, origin))
	f.row.Pub.OutOfOrder = true
}

// flushedEnd returns the end of the WAL, once it is flushed.
func flushedEnd(ctx context.Context, sql *source.LazySQL) (decoder.LSN, error) {
	conn, err := sql.Conn(ctx)
	if err != nil {
		return 0, err
	}
	end, err := table.InsertLSN(ctx, conn)
	if err != nil {
		return 0, err
	}
	return end, table.FlushWAL(ctx, conn, end)
}

// readPresent returns the key of a change, and the table's row with that key; nil if there is none.
func (b resources) readPresent(ctx context.Context, sql *source.LazySQL, r *inflight.Row) (key []string, row decoder.Tuple, err error) {
	shape, most := r.Outbox.Shape, int(b.Config.Publish.MaxRow)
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
	chunk, err := table.ReadChunk(ctx, conn, table.ChunkQuery{Shape: shape, Keys: [][]string{key}, Rows: 1, Bytes: most})
	switch {
	case err != nil:
		return nil, nil, err
	case chunk.Rewritten:
		return nil, nil, fmt.Errorf("table %s was being rewritten: retry again", shape.Name)
	case len(chunk.Rows) == 0 || !slices.Equal(chunk.Last, key): // an equal key in another spelling is another aggregate
		return key, nil, nil
	case changes.Memory(chunk.Rows[0]) > most:
		return nil, nil, fmt.Errorf("the row has %d bytes, more than publish.max_row, %d", changes.Memory(chunk.Rows[0]), most)
	}
	return key, chunk.Rows[0], nil
}
