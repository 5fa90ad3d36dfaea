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

// parkedIn returns the parameter for isParked. It is never nil, which would be sent as NULL.
func (p *proof) parkedIn(t *outbox) []string { return append([]string{}, p.parked[t.Table]...) }

// keptForLaterRun is the value of keepReasonSQL for a row that no rule keeps, but that may not be deleted yet.
const keptForLaterRun = -1

// keepReasonSQL returns an SQL expression that says whether an old row may be deleted. passed is the SQL condition that the bridge has
// passed the row. The value is the first of these that applies:
//
//   - 0, 1, …: the row stays, and is reported. The number is the index of the first rule in t.reasons that it meets.
//   - keptForLaterRun: the row stays, and is not reported, because it needs only time.
//   - NULL: the row may be deleted.
//
// The statement must call the table t, and pass proof.parkedIn as $1.
func (m *Maintainer) keepReasonSQL(t *outbox, passed string) string {
	tooEarly := "(" + passed + ") IS NOT TRUE"
	if t.sql.Due != "" {
		// A scheduled row's retention begins when it is due. With a retention.keep of 7 days, a row that was created on 1 May for 20 May
		// stays until 27 May.
		tooEarly = outboxsql.Or(tooEarly, t.sql.Times().Ready(">=", m.cutoff()))
	}
	return t.reasons.First(fmt.Sprintf("CASE WHEN %s THEN %d END", tooEarly, keptForLaterRun))
}

// countKept adds to the report that rows[n] rows stay for reasons[n], a value of keepReasonSQL. Rules with the same text share an entry.
func (t *outbox) countKept(reasons []int, rows []int64) {
	for n, index := range reasons {
		if index == keptForLaterRun {
			continue
		}
		rule := &t.reasons[index]
		kept := KeptRows{Reason: rule.Reason, Why: rule.OfRows(), Hint: rule.Next}
		i := slices.IndexFunc(t.KeptRows, func(k KeptRows) bool { return k.Why == kept.Why })
		if i < 0 {
			i = len(t.KeptRows)
			t.KeptRows = append(t.KeptRows, kept)
		}
		t.KeptRows[i].Rows += rows[n]
	}
}

// findKeepReasons sets t.reasons, the rules that keep an old row although the slot has passed it. It also sets t.boundary and t.attached.
// The rules are set only once search has finished. After an error, which then goes to t.unproven, they stay nil, and no row of the outbox is deleted.
func (m *Maintainer) findKeepReasons(ctx context.Context, search *unsent.Search, cp *publish.Checkpoint, t *outbox) (err error) {
	conn := search.NATS
	if t.boundary, err = m.readBoundary(ctx, conn, cp, t); err != nil {
		return err
	}
	if t.attached, err = outboxsql.Attachments(ctx, m.read, t.sql.Name); err != nil {
		return err
	}

	recorded := rowstate.Records{Boundary: t.boundary, Parked: isParked(t.sql)}
	recorded.Boundary.Parts = nil // requireSent decides about attached partitions, each as a whole

	// The records lack the missing rows that the bridge has not verified yet.
	unverified, err := m.readUncompared(ctx, conn, cp, t, rowstate.Of(t.sql, recorded).Only(rowstate.NotSent, rowstate.Unknown).Any())
	if err != nil {
		return err
	}
	m.dropStored(ctx, search, t, &unverified.keys, func() error {
		recorded.Boundary.Missing.IDs = slices.Concat(recorded.Boundary.Missing.IDs, unverified.keys.IDs(rowstate.Missing))

		// A row that the slot may not have sent can go if the stream has its message.
		rules := rowstate.Of(t.sql, recorded)
		maybeUnsent := rules.Only(rowstate.NotSent, rowstate.Unknown)
		return m.findNotStored(ctx, search, t, maybeUnsent.Any(), func(notStored string) {
			for i := range maybeUnsent {
				maybeUnsent[i].Where = outboxsql.And(maybeUnsent[i].Where, notStored)
			}
			t.reasons = slices.Concat(rules.Only(rowstate.LeftOut, rowstate.Waiting, rowstate.NeedsDecision), maybeUnsent, unverified.waiting)
		})
	})
	return nil
}

// dropStored has search remove the rows that are stored or parked from keys, and calls then if that has succeeded.
func (m *Maintainer) dropStored(ctx context.Context, search *unsent.Search, t *outbox, keys *missing.Keys, then func() error) {
	if len(keys.Labels) > 0 {
		m.showProgress("looking for old rows in stream "+t.source.StreamName, 0)
	}
	search.DropStored(ctx, t.source, keys, func(err error) {
		if err == nil {
			err = then()
		}
		m.giveUp(ctx, t, err)
	})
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
	return stored.Applicable(ctx, m.read, t.sql)
}

// findNotStored looks in the stream for the old rows that meet a condition. then gets a condition that is true for those of them that it has
// not found, and for those that have changed since. If the rows are too many to be searched or listed, it gets "true", which keeps them all.
// After an error, then is not called.
func (m *Maintainer) findNotStored(ctx context.Context, search *unsent.Search, t *outbox, where string, then func(notStored string)) error {
	if where == "false" {
		then("true")
		return nil
	}

	var keys missing.Keys
	var before outboxsql.RowSet
	err := outboxsql.Reading(ctx, m.read, func(tx pgx.Tx) (err error) {
		if before, err = outboxsql.OldRows(ctx, tx); err != nil {
			return err
		}
		return keys.Read(ctx, tx, t.sql, outboxsql.And(where, t.sql.Times().Created("<", m.cutoff())), rowstate.Unproven)
	})
	if err != nil {
		return err
	}
	if len(keys.Incomplete) > 0 {
		then("true")
		return nil
	}

	m.dropStored(ctx, search, t, &keys, func() error {
		if len(keys.Labels) > maxListedIDs {
			then("true")
		} else {
			then(outboxsql.Or(t.sql.HasID(keys.IDs(rowstate.Unproven)), fmt.Sprint(outboxsql.RowXID, " >= ", before.XID)))
		}
		return nil
	})
	return nil
}

// maxListedIDs limits the rows without a message, because every statement lists their ids. If there are more, the rows with a message stay too.
const maxListedIDs = 10_000
