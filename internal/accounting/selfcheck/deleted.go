package selfcheck

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// idsPerQuery is how many ids dropDeleted looks for with one statement.
const idsPerQuery = 10_000

// dropDeleted takes the rows out of o.rows.unmatched that were deleted since the pass read them. Call it only if someone has deleted messages
// in the searched part of the stream. Row and message may then have been removed together, as when a tenant leaves.
func (r *Round) dropDeleted(ctx context.Context, o *outbox) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	listable := slices.DeleteFunc(slices.Collect(maps.Keys(o.rows.unmatched)), func(key string) bool { return !outboxsql.IsListable(event.KeyID(key)) })
	for keys := range slices.Chunk(listable, idsPerQuery) {
		ids := make([]string, len(keys))
		for i, key := range keys {
			ids[i] = event.KeyID(key)
		}
		deleted, err := outboxsql.AbsentIDs(ctx, r.SQL, o.table, ids, "statement_timeout = 20s", r.patience.Setting())
		r.patience.Note(err)
		if err != nil {
			return fmt.Errorf("look for deleted rows: %w", err)
		}
		for i, key := range keys {
			if deleted[ids[i]] {
				delete(o.rows.unmatched, key)
			}
		}
	}
	return nil
}
