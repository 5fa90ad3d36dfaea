package start

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// isFirst reports whether nothing was published from a slot yet.
func isFirst(mode pipeline.StartMode) bool {
	return mode != pipeline.ModeResume && mode != pipeline.ModeReplay
}

// checkOutboxesKept returns an error if tables have displaced the default outbox of a source that has published it. Its rows would be
// confirmed without being published.
func (s *Starter) checkOutboxesKept(cp *publish.Checkpoint) error {
	if s.config.Outboxes != nil {
		return nil
	}
	known, err := history.CatalogOf(cp)
	if known == nil || len(known.Names()) == 0 {
		return errorpolicy.FromNATS(err)
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("start source: it has published %s, and the configuration has only tables", strings.Join(known.Names(), ", ")),
		Hint: "list the outbox under outboxes, or write outboxes: [] to stop publishing it",
	}
}

// checkFirstTables returns an error if a first start finds a table refused, or with rows while slot.snapshot is not set.
func (s *Starter) checkFirstTables(ctx context.Context, sql *pgx.Conn) error {
	for _, o := range s.source.Tables {
		if o.Refused != nil {
			return o.Refused
		}
	}
	filled, err := s.undecidedTables(ctx, sql)
	if err != nil || len(filled) == 0 {
		return err
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("start source for the first time: tables already have rows (%s)", strings.Join(filled, ", ")),
		Hint: "set slot.snapshot to publish (a snapshot publishes the rows, as events of type existing) or to skip (only later changes are published)",
	}
}

// undecidedTables returns the tables that have rows, unless slot.snapshot is set.
func (s *Starter) undecidedTables(ctx context.Context, sql *pgx.Conn) (filled []string, err error) {
	for _, o := range s.source.Tables {
		if s.config.Slot.Snapshot != "" || o.Shape == nil {
			continue
		}
		n, err := source.CountAll(ctx, sql, "SELECT count(*) FROM (SELECT FROM "+o.Spec().Quoted()+" LIMIT 1) AS one")
		if err != nil {
			return nil, fmt.Errorf("look for rows of %s: %w", o.Changes.Table, err)
		}
		if n > 0 {
			filled = append(filled, o.Changes.Table)
		}
	}
	return filled, nil
}

// planTables sets o.Tables once the slot exists. The reading must be older than a slot that this start has created.
func (s *Starter) planTables(ctx context.Context, sql *pgx.Conn, o *pipeline.Options, cp *publish.Checkpoint, reading changes.Reading, lostHistory bool) (err error) {
	p := &o.Tables
	p.Reading = reading
	if o.Created == nil {
		p.Confirmed = o.Found.Confirmed
		p.Dropped = s.tablesAbsent
		p.Skip = s.allAbsent
	}

	switch {
	case o.Mode == pipeline.ModeResume, o.Created == nil && pipeline.IsIntact(o.Found, cp):
		p.Saved = cp.Tables
		if p.Ledger, err = history.LedgerOf(cp); err != nil {
			return errorpolicy.FromNATS(err)
		}
		if sql.PgConn().ParameterStatus("server_encoding") == "SQL_ASCII" {
			p.Ledger.RepeatDamagedCopies()
		}
	case o.Mode == pipeline.ModeReplay:
		p.Ledger = changes.NewLedger(reading, func(string) string { return "the slot was lost" })
		allAlike := func(string) bool { return true }
		for _, tables := range units.Group(slices.Sorted(maps.Keys(p.Ledger.Tables)), allAlike) {
			s.log.Warn("changes of a table since the checkpoint are not replayed; a snapshot follows", "table", strings.Join(tables, ", "), "since", cp.CommittedAt)
		}
	default:
		filled, err := s.undecidedTables(ctx, sql) // again: the creation of the slot has waited for open transactions
		if err != nil {
			return err
		}
		p.Ledger = changes.NewLedger(reading, func(table string) string {
			if lostHistory {
				return missing.HistoryLost.String()
			}
			if s.config.Slot.Snapshot == "publish" || slices.Contains(filled, table) {
				return "first start"
			}
			return ""
		})
		if o.Created == nil && s.tableWatcher.Extended { // the tables have joined the publication after the slot was created, so they count as added later
			p.Ledger = changes.Ledger{}
		}
	}
	return nil
}
