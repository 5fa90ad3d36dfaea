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
	idOf := func(_, key string) string { return event.KeyID(key) }
	for name, byTable := range byStream {
		search := missing.Search[bool]{Source: src.Config.Source.Name, Unfound: byTable, Name: idOf, CountsRedeliveries: true}
		for _, row := range parked {
			search.Strike(row.Table, row.Key)
		}
		stream, err := conn.OpenStream(ctx, name, src.Subjects(name))
		if errors.As(err, new(*publish.LostError)) { // a stream that is gone has no message
			continue
		}
		if err == nil {
			err = search.ReadAll(ctx, stream)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
