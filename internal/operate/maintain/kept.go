package maintain

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// KeptRows counts rows that are older than retention.keep, and that stay for one reason.
type KeptRows struct {
	Reason string `json:"reason"`
	Rows   int64  `json:"rows"`
	Why    string `json:"why"`
	Hint   string `json:"hint,omitempty"` // how to release them
}

// isParked is the condition for the rows whose ids are in the parameter $1.
func isParked(t *outboxsql.Table) string { return "format('%s', " + t.ID() + ") = ANY ($1::text[])" }

// parkedIn returns the parameter for isParked.
func (p *proof) parkedIn(t *outbox) []string { return append([]string{}, p.parked[t.Table]...) }

// reasonOf returns the expression for the index of the reason why a row stays. It is NULL if the row may be deleted, and -1 if it only has to
// wait for a later run. proven is the condition that the bridge has passed the row.
func (m *Maintainer) reasonOf(t *outbox, proven string) string {
	waits := "(" + proven + ") IS NOT TRUE"
	if t.sql.Due != "" { // a row that had to wait for its time is kept as long after that as others are after they were created
		waits = outboxsql.Or(waits, t.sql.Ready(">=", m.cutoff()))
	}
	return t.reasons.First("CASE WHEN " + waits + " THEN -1 END")
}

// keep adds the numbers of rows that stay, by the index of their reason.
func (t *outbox) keep(reasons []int, rows []int64) {
	for n, index := range reasons {
		if index < 0 {
			continue
		}
		rule := &t.reasons[index]
		kept := KeptRows{Reason: rule.Reason, Why: rule.OfRows(), Hint: rule.Next}
		i := slices.IndexFunc(t.KeptRows, func(k KeptRows) bool { return k.Why == kept.Why })
		if i < 0 {
			i, t.KeptRows = len(t.KeptRows), append(t.KeptRows, kept)
		}
		t.KeptRows[i].Rows += rows[n]
	}
}

// findReasons reads the boundary of an outbox, and sets why its rows may have to stay.
func (m *Maintainer) findReasons(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint, t *outbox) (err error) {
	if t.boundary, err = m.readBoundary(ctx, conn, cp, t); err != nil {
		return err
	}
	if t.attached, err = t.sql.Attachments(ctx, m.read); err != nil {
		return err
	}
	recorded := rowstate.Records{Boundary: t.boundary, Parked: isParked(t.sql)}
	recorded.Boundary.Parts = nil // see requireSent
	newest, err := m.readUncompared(ctx, conn, cp, t, rowstate.Of(t.sql, recorded).Only(rowstate.NotSent, rowstate.Unknown).Any())
	if err != nil {
		return err
	}
	recorded.Boundary.Missing.IDs = slices.Concat(recorded.Boundary.Missing.IDs, newest.missing)
	rules := rowstate.Of(t.sql, recorded)
	bypassed := rules.Only(rowstate.NotSent, rowstate.Unknown)
	notStored, err := m.notStored(ctx, conn, t, bypassed.Any())
	if err != nil {
		return err
	}
	for i := range bypassed {
		bypassed[i].Where = outboxsql.And(bypassed[i].Where, notStored)
	}
	t.reasons = slices.Concat(rules.Only(rowstate.LeftOut, rowstate.Waiting, rowstate.NeedsDecision), bypassed, newest.waiting)
	return nil
}

// readBoundary returns the boundary that applies to an outbox. The bridge that runs may be of a release that stores none.
func (m *Maintainer) readBoundary(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint, t *outbox) (outboxsql.Boundary, error) {
	stored, err := records.Of(m.Source, conn).ReadBoundary(ctx, t.source)
	if err != nil {
		return stored, err
	}
	if stored.Of == (outboxsql.Identity{}) {
		derived, err := (&unsent.Recorder{Source: m.Source, NATS: conn, SQL: m.read, Checkpoint: cp}).Derive(ctx, t.source, t.sql, stored)
		derived.Missing = stored.Missing
		return derived, err
	}
	return t.sql.Applicable(ctx, m.read, stored)
}

// notStored looks in the stream for the old rows that meet a condition. It returns a condition that is true for those of them that it has
// not found, and for those that have changed since.
func (m *Maintainer) notStored(ctx context.Context, conn *publish.Conn, t *outbox, where string) (string, error) {
	if where == "false" {
		return "true", nil
	}
	var keys missing.Keys
	var before outboxsql.RowSet
	err := outboxsql.Reading(ctx, m.read, func(tx pgx.Tx) (err error) {
		if before, err = outboxsql.OldRows(ctx, tx); err != nil {
			return err
		}
		return keys.Read(ctx, tx, t.sql, outboxsql.And(where, t.sql.Created("<", m.cutoff())), rowstate.Unproven)
	})
	if err != nil || len(keys.Incomplete) > 0 {
		return "true", err
	}
	m.showProgress("looking for rows of "+t.Table+" in stream "+t.source.StreamName, 0)
	if err := unsent.DropStored(ctx, m.Source, conn, t.source, &keys); err != nil {
		return "", errorpolicy.FromNATS(err)
	}
	if len(keys.Labels) > mostLacking {
		return "true", nil
	}
	return outboxsql.Or(t.sql.HasID(keys.IDs(rowstate.Unproven)), fmt.Sprint(outboxsql.RowXID, " >= ", before.XID)), nil
}

// mostLacking limits the rows without a message, because every statement lists their ids. If there are more, the rows with a message stay too.
const mostLacking = 10_000
