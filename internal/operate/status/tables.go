package status

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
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
			return src.Records(conn).ReadLedger(ctx)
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

// TableLevel returns the level of a table and, unless that is ok, a heading for its problem.
func TableLevel(t changes.Status) (slotmonitor.Level, string) {
	switch t.State {
	case changes.Suspended:
		return slotmonitor.Critical, "changes of table " + t.Table + " are not published"
	case changes.Adding:
		return slotmonitor.Warn, "table " + t.Table + " is not published yet"
	case changes.Postponed, changes.Incomplete:
		return slotmonitor.Warn, "the copy of table " + t.Table + " is " + t.State
	}
	return slotmonitor.OK, ""
}

func (st *Status) addTables() {
	if st.TablesUnknown != "" {
		st.raise(slotmonitor.Warn, "the state of the tables cannot be read")
	}
	for _, t := range st.Tables {
		if level, why := TableLevel(t); level != slotmonitor.OK {
			st.raise(level, why)
		}
	}
}
