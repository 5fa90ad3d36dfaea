package source

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

// ReadLedger returns what the checkpoint records about tables. It is empty before the first start.
func (s *Source) ReadLedger(ctx context.Context, conn *publish.Conn) (changes.Ledger, error) {
	cp, err := conn.ReadCheckpoint(ctx, s.Config.Source.Name)
	if err != nil || cp == nil {
		return changes.Ledger{}, err
	}
	return changes.DecodeLedger(cp.Tables)
}
