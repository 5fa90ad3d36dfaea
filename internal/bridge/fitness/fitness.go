// Package fitness checks whether an instance could publish with its configuration, before a deployment relies on it. The checks only read.
package fitness

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/permissions"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// CheckEvery is the interval at which a standby asks both servers, and at which failed checks are repeated.
const CheckEvery = 2 * time.Second

// Checker checks one configuration, again and again. Only one goroutine may use it at a time.
type Checker struct {
	config      *config.Config
	link        *liveness.Link
	permissions *permissions.Watcher

	// denied holds the optional requests that NATS has denied.
	denied map[string]denial
	// replicates is set once a replication connection has worked.
	replicates bool
}

// New returns a Checker. link belongs to the connections that are passed to its methods.
func New(cfg *config.Config, link *liveness.Link, watcher *permissions.Watcher) *Checker {
	return &Checker{config: cfg, link: link, permissions: watcher, denied: map[string]denial{}}
}

// source returns a source that no session uses, and that logs nothing.
func (c *Checker) source() (*source.Source, error) {
	return source.New(c.config, slog.New(slog.DiscardHandler))
}

// Standby returns why this instance could not take over from the bridge that writes cp. shared lists the faults of single outboxes and
// tables that this bridge has too. They are no error, because a takeover would make nothing worse. A denied subject is no error either:
// the watcher of permissions reports it.
func (c *Checker) Standby(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, cp *publish.Checkpoint) (shared []string, err error) {
	src, err := c.source()
	if err != nil {
		return nil, err
	}

	known, _ := history.CatalogOf(cp) // checkSamePublication reports a damaged one
	if err := src.EnsureRemaining(ctx, sql, known, src.Slot.Tables, false); err != nil {
		return nil, err
	}
	if err := checkSamePublication(src, cp); err != nil {
		return nil, err
	}
	if err := src.EnsureFeatures(ctx, sql, known, false); err != nil {
		return nil, err
	}
	described, err := src.Describe(ctx, sql)
	if err != nil {
		return nil, err
	}
	if err := earlier.In(src, conn).CheckIDsOf(ctx, sql, described); err != nil {
		return nil, err
	}

	faults, err := src.ColumnFaults(ctx, sql, described)
	if err != nil {
		return nil, err
	}
	outboxes, err := checkOutboxes(ctx, src, faults, conn, cp)
	if err != nil {
		return nil, err
	}
	tables, err := checkTables(ctx, src, sql, cp)
	if err != nil {
		return nil, err
	}
	shared = append(outboxes, tables...)

	c.permissions.Check(ctx, conn, src)
	if err := c.checkStreams(ctx, src, conn, cp); err != nil {
		return shared, errorpolicy.FromNATS(err)
	}
	if err := c.checkReplication(ctx, src); err != nil {
		return shared, err
	}
	return shared, checkPresentLookups(ctx, src, sql, known)
}

// FirstRow returns a fault that a session does not notice while there is nothing to publish. It only logs the fault of an outbox
// that mayFail names.
func (c *Checker) FirstRow(ctx context.Context, log *slog.Logger, mayFail map[string]bool) error {
	src, err := c.source()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, o := range src.Outboxes {
		switch err := checkLookups(ctx, src, []*source.Outbox{o}); {
		case err == nil:
		case mayFail[o.Table.Name]:
			log.Warn("the geometries of an outbox cannot be looked up", "table", o.Table.Name, "error", err, "hint", Hint(err))
		default:
			return err
		}
	}
	return nil
}

// Hint returns what to do about the error of a check.
func Hint(err error) string {
	if errorpolicy.IsSchema(err) && !errorpolicy.IsUnfitKey(err) {
		return "set outboxes[].columns to the table's columns"
	}
	return cmp.Or(exitcode.Hint(errorpolicy.ToExit(err)), "run tidegate doctor with this instance's configuration")
}

// Show reports the result of a check in the health report and the log, and returns whether it has passed.
func Show(h *health.Health, log *slog.Logger, err error) bool {
	if err == nil {
		h.Clear(health.ProblemSetup)
		return true
	}
	if !h.Reported(health.ProblemSetup) {
		log.Warn("this instance could not publish; checking again", "error", err, "hint", Hint(err))
	}
	h.ReportCause(health.ProblemSetup, err.Error(), errorpolicy.Cause(err))
	return false
}
