package status

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

// completeTables completes the bridge's report on tables. Only the active bridge has one. Otherwise the checkpoint is read, which sets
// saved, or else unknown to the reason why it cannot be read.
func completeTables(ctx context.Context, cfg *config.Config, tables []changes.Status) (_ []changes.Status, saved bool, unknown string) {
	var ledger changes.Ledger
	if saved = len(tables) == 0 && len(cfg.Tables) > 0; saved {
		var err error
		ledger, err = readStored(ctx, cfg, func(ctx context.Context, src *source.Source, conn *publish.Conn) (changes.Ledger, error) {
			return records.Of(src, conn).ReadLedger(ctx)
		})
		if err != nil {
			return nil, false, err.Error()
		}
	}

	for _, t := range cfg.Tables {
		if !slices.ContainsFunc(tables, func(s changes.Status) bool { return s.Table == t.Table }) {
			tables = append(tables, ledger.Status(t.Table))
		}
	}
	return tables, saved, ""
}
