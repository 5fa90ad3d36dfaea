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
func (s *side) present(ctx context.Context, conn *pgx.Conn, keys []string) (map[string]bool, error) {
	there := map[string]bool{}
	for part := range slices.Chunk(keys, askedAtOnce) {
		ids := make([]string, len(part))
		for i, key := range part {
			ids[i] = event.KeyID(key)
		}
		err := s.askFor(ctx, conn, ids, s.typedIDs, there)
		if outboxsql.NotOfType(err) { // an id does not fit the column's type, as in a message from another client
			err = s.askFor(ctx, conn, ids, s.textIDs, there)
		}
		if err != nil {
			return nil, err
		}
	}
	return there, nil
}

// typedIDs compares values of the column's type, so that its index can be used. textIDs accepts any text as an id.
func (s *side) typedIDs(ctx context.Context, tx pgx.Tx, column string) (string, error) {
	typ, err := s.t.IDType(ctx, tx)
	return column + " = ANY($1::text[]::" + typ + "[])", err
}

func (s *side) textIDs(_ context.Context, _ pgx.Tx, column string) (string, error) {
	return column + "::text = ANY($1::text[])", nil
}

// askFor adds the keys of the rows that have one of the ids to there.
func (s *side) askFor(ctx context.Context, conn *pgx.Conn, ids []string, how func(context.Context, pgx.Tx, string) (string, error), there map[string]bool) error {
	return outboxsql.Reading(ctx, conn, func(tx pgx.Tx) error {
		condition, err := how(ctx, tx, s.t.ID())
		if err != nil {
			return err
		}
		sql := "SELECT " + s.t.Key() + s.t.From() + " WHERE " + condition
		return outboxsql.Rows(ctx, tx, sql, []any{ids}, func(row decoder.Tuple) error {
			there[string(s.t.Binding.AppendKey(nil, row[0].Data, row[1].Data))] = true
			return nil
		})
	})
}

// isBeforeOldestRow reports whether a time is before all rows were created. Without an index on created_at, the first call reads the table.
func (s *side) isBeforeOldestRow(ctx context.Context, tx pgx.Tx, at time.Time) (bool, error) {
	if s.t.CreatedName() == "" {
		return false, nil
	}
	if s.began == nil {
		// Some drivers write -infinity for a time that is not set.
		oldest := "SELECT least(" + s.t.Oldest() + ", now())" + s.t.From() + " WHERE " + outboxsql.And(s.t.Ours(), s.t.Created(">=", time.Time{}))
		if err := tx.QueryRow(ctx, oldest).Scan(&s.began); err != nil {
			return false, err
		}
	}
	return at.Before(*s.began), nil
}
