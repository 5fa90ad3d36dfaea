package records

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// ReadLedger returns the state of each table of tables[], such as the progress of its snapshot, which the checkpoint holds. It is
// empty before the first start.
func (s Store) ReadLedger(ctx context.Context) (changes.Ledger, error) {
	cp, err := s.conn.ReadCheckpoint(ctx, s.sourceName())
	if err != nil {
		return changes.Ledger{}, err
	}
	return history.LedgerOf(cp)
}
