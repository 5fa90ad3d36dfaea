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

// readTables completes the bridge's report on tables. Only the active bridge has one; otherwise the checkpoint is read.
func (st *Status) readTables(ctx context.Context, cfg *config.Config) {
	var ledger changes.Ledger
	if len(st.Tables) == 0 && len(cfg.Tables) > 0 {
		var err error
		ledger, err = readStored(ctx, cfg, func(ctx context.Context, src *source.Source, conn *publish.Conn) (changes.Ledger, error) {
			return records.Of(src, conn).ReadLedger(ctx)
		})
		if err != nil {
			st.TablesUnknown = err.Error()
			return
		}
		st.TablesSaved = true
	}

	for _, t := range cfg.Tables {
		if !slices.ContainsFunc(st.Tables, func(s changes.Status) bool { return s.Table == t.Table }) {
			st.Tables = append(st.Tables, ledger.Status(t.Table))
		}
	}
}
