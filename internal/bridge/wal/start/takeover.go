package start

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/publish"
)

// recordTakeovers records which rows are done already, for the outboxes that the slot has not published before. A record that was
// lost is not made again, because it would hide missing rows from the repair.
func (s *Starter) recordTakeovers(ctx context.Context, lock *slotlock.Lock, sql *pgx.Conn, next pipeline.StartMode, cp *publish.Checkpoint) error {
	first := isFirst(next)
	known, err := history.CatalogOf(cp)
	if err != nil && !first {
		return errorpolicy.FromNATS(err)
	}
	added := unsent.Added(s.source, known)
	store := s.res.Records().ReadingOn(sql).Under(lock)
	for _, o := range s.source.Outboxes {
		s.res.RenewTakeover(ctx, lock, o)
		if o.TakesOver() && (first || added[o]) {
			if err := store.RecordTakeover(ctx, o, outboxsql.Beginning{}, func() (bool, error) { return first, nil }); err != nil {
				return err
			}
		}
	}
	return nil
}
