package unsent

import (
	"context"
	"errors"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// deletedRows holds the ids of deleted rows, by outbox. The rows' created_at is gone with them, so messages are matched by the id
// alone, and not by the whole key.
type deletedRows map[*source.Outbox]map[string]bool

// dropPublished takes those ids out of deleted that have a message in their stream, or an entry among the parked rows. The ids that
// are left are lost events. It reads each stream once, and only if an id is still to be looked for in it.
func dropPublished(ctx context.Context, src *source.Source, conn *publish.Conn, deleted deletedRows) error {
	byStream := map[string]map[string]map[string]bool{} // the ids, by stream and then by table
	for o, ids := range deleted {
		if len(ids) == 0 {
			continue
		}
		if byStream[o.StreamName] == nil {
			byStream[o.StreamName] = map[string]map[string]bool{}
		}
		byStream[o.StreamName][o.Table.Name] = ids
	}
	if len(byStream) == 0 {
		return nil
	}

	// Read the parked rows before the streams. A release first stores a row's message, and then removes its entry. So in this order, a row
	// that is being released is found in at least one of the two.
	parked, err := parking.List(ctx, conn, src.Config.Source.Name)
	if err != nil {
		return err
	}
	for name, byTable := range byStream {
		for _, row := range parked {
			dropID(byTable, row.Table, row.Key)
		}
		if err := dropStoredIDs(ctx, src, conn, name, byTable); err != nil {
			return err
		}
	}
	return nil
}

// dropStoredIDs takes those ids out of byTable that have a message in the named stream. It reads the stream from its beginning, until
// no id is left. A stream that is gone has no message, and is no error.
func dropStoredIDs(ctx context.Context, src *source.Source, conn *publish.Conn, name string, byTable map[string]map[string]bool) error {
	stream, err := conn.OpenStream(ctx, name, src.Subjects(name))
	if errors.As(err, new(*publish.LostError)) {
		return nil
	}
	if err != nil {
		return err
	}
	state, err := stream.Info(ctx)
	if err != nil {
		return err
	}
	for m, err := range stream.ReadWithRetry(ctx, max(state.First, 1)-1, state.Last) {
		if err != nil || len(byTable) == 0 {
			return err
		}
		if id, ok := missing.RowID(m, src.Config.Source.Name); ok {
			dropID(byTable, id.Table, id.Key)
		}
	}
	return nil
}

// dropID takes the id of a key out of a table's ids in byTable. It removes the table's entry with its last id, so byTable is empty
// when all are found.
func dropID(byTable map[string]map[string]bool, table, key string) {
	delete(byTable[table], event.KeyID(key))
	if len(byTable[table]) == 0 {
		delete(byTable, table)
	}
}
