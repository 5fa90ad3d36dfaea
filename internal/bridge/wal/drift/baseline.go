package drift

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Catalog is the state of publication and tables that a check has read. The checkpoint stores it for the next process to compare
// with.
type Catalog struct {
	catalog *slot.Catalog
	JSON    json.RawMessage
	// Horizon was read before the catalog, so the check vouches for the transactions below it.
	Horizon history.Horizon
	// Began is when the check began, by the clock of this process.
	Began time.Time
}

// Changed reports whether a catalog differs from the saved one. Then it is saved soon: several harmless changes may look harmful
// when they are compared as one.
func (c *Catalog) Changed(saved *Catalog) bool {
	return c != nil && (saved == nil || !saved.catalog.Equal(c.catalog))
}

func newCatalog(c *slot.Catalog) (*Catalog, error) {
	data, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode publication and tables: %w", err)
	}
	return &Catalog{catalog: c, JSON: data}, nil
}

// verify records a check that found no change.
func (m *Monitor) verify(now *slot.Catalog, horizon history.Horizon, began time.Time) error {
	c, err := newCatalog(now)
	if err != nil {
		return err
	}
	c.Horizon = horizon
	c.Began = began
	m.lastGood = Point{now.At, now.LSN}
	m.verified.Store(c)
	return nil
}

// persistDrift records in the checkpoint's catalog that a table or a partition has become unlogged. Once it is logged again, the
// server's catalog does not show that any more. It only replaces the result of Verified, which the session then saves. Before the first
// verified check it does nothing.
func (m *Monitor) persistDrift(now *slot.Catalog) {
	if last := m.verified.Load(); last != nil {
		if c, err := newCatalog(last.catalog.Marked(now)); err == nil {
			m.verified.Store(c)
		}
	}
}

// loadBaseline uses the checkpoint's catalog as the baseline, unless this process has made a later check. Tables that are no
// longer configured are left out.
func (m *Monitor) loadBaseline(cp *publish.Checkpoint) error {
	saved, err := history.CatalogOf(cp)
	if saved == nil {
		return errorpolicy.FromNATS(err)
	}
	m.recalled = saved
	if baseline := saved.Only(m.source.Slot.Tables); baseline != nil && baseline.At.After(m.lastGood.At) {
		m.baseline = baseline
		m.lastGood = Point{baseline.At, baseline.LSN}
	}
	return nil
}

// Since returns the drift between a checkpoint and the last check, or nil if none is known, and the LSN of that check. Begin must have
// succeeded, and no session may use the monitor meanwhile.
func (m *Monitor) Since(cp *publish.Checkpoint) (upto decoder.LSN, drifted error) {
	saved, _ := history.CatalogOf(cp)
	if saved != nil {
		saved = saved.Only(m.source.Slot.Tables)
	}
	if saved == nil {
		return 0, nil
	}
	return m.last.LSN, saved.Compare(m.last)
}

// CheckSince returns the drift since the checkpoint, or nil, and the catalog with which the bridge compares once the drift is
// accepted. Drift that still leaves rows out cannot be accepted. It is returned as an error. CheckSince takes no lock and replaces the
// baseline, so no session may use the monitor meanwhile.
func (m *Monitor) CheckSince(ctx context.Context, cp *publish.Checkpoint) (*history.Finding, json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	sql, err := m.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return nil, nil, err
	}
	defer source.CloseSQL(ctx, sql)
	damaged := m.loadBaseline(cp)
	if err := m.source.EnsureRemaining(ctx, sql, m.known(), m.source.Slot.Tables, false); err != nil {
		return nil, nil, fixFirst(err)
	}
	if err := errors.Join(damaged, m.readOutboxColumns(ctx, sql), m.readDeparted(ctx, sql, 0)); err != nil {
		return nil, nil, err
	}
	return m.checkTwice(ctx, sql)
}

func fixFirst(err error) error {
	fatal := errorpolicy.Fatal(err)
	if fatal == nil {
		return err
	}
	return &exitcode.Error{Code: exitcode.Code(fatal), Err: fmt.Errorf("accept divergence: %w", err), Hint: exitcode.Hint(fatal) + "; then run the command again"}
}

// checkTwice checks twice, because only the second check can tell which transactions had ended before the first. Drift in the first check
// becomes found, and the present catalog becomes the baseline. Any error of the second check is returned. data is the catalog that the
// second check has read.
func (m *Monitor) checkTwice(ctx context.Context, sql *pgx.Conn) (found *history.Finding, data json.RawMessage, err error) {
	err = m.check(ctx, sql)
	var drifted *slot.DriftError
	switch {
	case errors.As(err, &drifted):
		found = &history.Finding{What: err.Error(), Lost: "rows of that time that were not published. " + m.missingRows(drifted.Tables, m.lastGood.At)}
		m.baseline = m.last
	case err != nil && !errors.Is(err, errAltering):
		return nil, nil, err
	}
	err = m.check(ctx, sql)
	if errors.Is(err, errAltering) {
		return nil, nil, &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("accept divergence: %w", err), Hint: "wait until it ends, or terminate it, and try again"}
	}
	if err != nil {
		return nil, nil, err
	}
	accepted, err := newCatalog(m.last) // a check is not verified while commits wait for a standby
	if err != nil {
		return nil, nil, err
	}
	return found, accepted.JSON, nil
}
