package missing

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// askedAtOnce is how many ids one statement looks for.
const askedAtOnce = 1000

// present returns which of the rows the table has now. Rows are identified by their keys.
// The result may have further keys, of rows with the same id and another created_at.
func (t *table) present(ctx context.Context, conn *pgx.Conn, keys []string) (map[string]bool, error) {
	there := map[string]bool{}
	for part := range slices.Chunk(keys, askedAtOnce) {
		ids := make([]string, len(part))
		for i, key := range part {
			ids[i] = event.KeyID(key)
		}
		err := t.askFor(ctx, conn, t.sql.IDIn(ids), there)
		if outboxsql.NotOfType(err) { // an id does not fit the column's type, as in a message from another client
			err = t.askFor(ctx, conn, t.sql.HasID(ids), there)
		}
		if err != nil {
			return nil, err
		}
	}
	return there, nil
}

// askFor adds the keys of the rows that meet a condition to there.
func (t *table) askFor(ctx context.Context, conn *pgx.Conn, condition string, there map[string]bool) error {
	return outboxsql.Reading(ctx, conn, func(tx pgx.Tx) error {
		sql := "SELECT " + t.sql.Key() + t.sql.From() + " WHERE " + condition
		return outboxsql.Rows(ctx, tx, sql, nil, func(row decoder.Tuple) error {
			there[string(t.sql.Binding.AppendKey(nil, row[0].Data, row[1].Data))] = true
			return nil
		})
	})
}

// isBeforeOldestRow reports whether a time is before all rows were created. Without an index on created_at, the first call reads the table.
func (s *side) isBeforeOldestRow(ctx context.Context, tx pgx.Tx, at time.Time) (bool, error) {
	if !s.isDated() {
		return false, nil
	}
	if s.oldestRow == nil {
		// Some drivers write -infinity for a time that is not set.
		oldest := "SELECT least(" + s.sql.Times().Oldest() + ", now())" + s.sql.From() + " WHERE " + outboxsql.And(s.sql.Ours(), s.sql.Times().Created(">=", time.Time{}))
		if err := tx.QueryRow(ctx, oldest).Scan(&s.oldestRow); err != nil {
			return false, err
		}
	}
	return at.Before(*s.oldestRow), nil
}
