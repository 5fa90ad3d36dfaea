package parker

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/changes"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/table"
	"github.com/tidegate-cdc/tidegate/slot"
)

// presentState returns what replaces a change that was parked with its key alone: the row as it is now, or its removal.
func (b resources) presentState(ctx context.Context, sql *lazySQL, o *source.Outbox, p *parking.Row) (decoder.Tuple, error) {
	if o.Shape == nil {
		return nil, &UnpublishableError{fmt.Sprintf("the change was parked without its values, and its table cannot be read: %v", o.Refused)}
	}
	key := []string{p.AggregateID}
	if n := len(o.Shape.Key); n > 1 && (pgtype.NewMap().Scan(pgtype.TextArrayOID, pgtype.TextFormatCode, []byte(p.AggregateID), &key) != nil || len(key) != n) {
		return nil, &UnpublishableError{"the change was parked without its values, and its table has another key now"}
	}
	c := changes.Change{
		Action: changes.Removed, Key: []byte(p.AggregateID), Old: slices.Repeat(decoder.Tuple{{Kind: decoder.ValueUnchanged}}, len(o.Shape.Columns)),
	}
	for n, i := range o.Shape.Key {
		c.Old[i] = decoder.Value{Kind: decoder.ValueText, Data: []byte(key[n])}
	}
	var err error
	if c.New, err = b.readByKey(ctx, sql, o.Shape, key); err != nil {
		return nil, err
	}
	switch action := changes.Action(p.EventType); {
	case c.New == nil || string(o.Shape.AppendKey(nil, c.New)) != p.AggregateID: // equal keys may differ as text, like 1.0 and 1.00
		c.New = nil
	case action == changes.Created || action == changes.Existing:
		c.Action, c.Old = action, nil
	default:
		c.Action = changes.Changed
	}
	return new(changes.Encoder).Encode(o.Shape, &c, p.Position), nil
}

// readByKey returns a row of a published table, or nil if there is none.
func (b resources) readByKey(ctx context.Context, sql *lazySQL, shape *changes.Shape, key []string) (decoder.Tuple, error) {
	conn, err := sql.connect(ctx)
	if err != nil {
		return nil, err
	}
	chunk, err := table.ReadChunk(ctx, conn, table.ChunkQuery{Shape: shape, Keys: [][]string{key}, Upto: key, Rows: 1})
	switch {
	case err != nil && slot.Transient(err):
		return nil, err
	case err != nil:
		return nil, &UnpublishableError{err.Error()}
	case chunk.Rewritten:
		return nil, fmt.Errorf("read table %s: it was rewritten meanwhile", shape.Name)
	case len(chunk.Rows) == 0:
		return nil, nil
	}
	size := 0
	for _, v := range chunk.Rows[0] {
		size += len(v.Data)
	}
	if size > int(b.Config.Publish.MaxRow) {
		return nil, &UnpublishableError{fmt.Sprintf("the row has %d bytes, more than publish.max_row, %d", size, b.Config.Publish.MaxRow)}
	}
	return chunk.Rows[0], nil
}
