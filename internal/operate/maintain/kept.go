package maintain

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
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

// reason is why rows stay, with the condition for them.
type reason struct {
	KeptRows
	where string
}

// isParked is the condition for the rows whose ids are in the parameter $1.
func isParked(t *outboxsql.Table) string { return "format('%s', " + t.ID() + ") = ANY ($1::text[])" }

// parkedIn returns the parameter for isParked.
func (p *proof) parkedIn(t *outbox) []string { return append([]string{}, p.parked[t.Table]...) }

// commonReasons returns the reasons that need no boundary.
func commonReasons(t *outboxsql.Table) []reason {
	all := []reason{
		{KeptRows{Reason: "without_id", Why: "the id is NULL, so they cannot be published"}, t.ID() + " IS NULL"},
		{KeptRows{Reason: "excluded", Why: "outside outboxes[].only"}, "(" + t.Ours() + ") IS NOT TRUE"},
		{KeptRows{Reason: "parked", Why: "parked, or waiting behind a parked row", Hint: "tidegate parked list"}, isParked(t)},
	}
	if t.Marks {
		all = append(all, reason{KeptRows{Reason: "pending", Why: "not published yet", Hint: "tidegate status"}, t.Unpublished()})
	}
	return append(all, reason{KeptRows{
		Reason: unsent.UnknownStatus, Why: t.MarkColumn() + " shows them as neither pending nor done",
		Hint: "make them pending to publish them, or done to let them be deleted",
	}, t.Stays()})
}

// reasonOf returns the expression for the index of the reason why a row stays. It is NULL if the row may be deleted, and -1 if it only has to
// wait for a later run. proven is the condition that the bridge has passed the row.
func (m *Maintainer) reasonOf(t *outbox, proven string) string {
	sql := "CASE"
	for i, r := range t.reasons {
		sql += fmt.Sprintf(" WHEN %s THEN %d", r.where, i)
	}
	if t.sql.Due != "" { // a row that had to wait for its time is kept as long after that as others are after they were created
		sql += " WHEN " + t.sql.Ready(">=", m.cutoff()) + " THEN -1"
	}
	return sql + " WHEN (" + proven + ") IS NOT TRUE THEN -1 END"
}

// keep adds the numbers of rows that stay, by the index of their reason.
func (t *outbox) keep(reasons []int, rows []int64) {
	for n, index := range reasons {
		if index < 0 {
			continue
		}
		kept := t.reasons[index].KeptRows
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
	b, publishes := t.boundary, unsent.Publish+" publishes them"
	bypassed := []reason{
		{KeptRows{Reason: unsent.Requeued, Why: "not published: " + unsent.Why(unsent.Requeued), Hint: publishes}, t.sql.Requeued(b)},
		{KeptRows{Reason: unsent.Added, Why: "not published: " + unsent.Why(unsent.Added), Hint: publishes + ", and with --dismiss leaves them out"}, t.sql.PendingIn(b.Joined)},
		{KeptRows{
			Reason: unsent.Unproven, Why: "no record shows that they were published; they are from before an upgrade, a restore or a change of settings",
			Hint: "if they were published or are not wanted, " + unsent.Dismiss + " releases them; " + unsent.Publish + " --all publishes them again",
		}, t.sql.PendingIn(b.Unknown)},
	}
	notStored, err := m.notStored(ctx, conn, t, outboxsql.Or(bypassed[0].where, bypassed[1].where, bypassed[2].where))
	if err != nil {
		return err
	}
	t.reasons = append(commonReasons(t.sql), reason{KeptRows{
		Reason: unsent.UnknownStatus, Why: "from before the takeover, and no value of " + t.sql.MarkColumn() + " is known to mean that a row was published",
		Hint: "set outboxes[].published.done to that value",
	}, t.sql.Undecided(b)})
	for _, r := range bypassed {
		r.where = outboxsql.And(r.where, notStored)
		t.reasons = append(t.reasons, r)
	}
	return nil
}

// readBoundary returns the boundary that applies to an outbox. The bridge that runs may be of a release that stores none.
func (m *Maintainer) readBoundary(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint, t *outbox) (outboxsql.Boundary, error) {
	stored, err := m.Source.Records(conn).ReadBoundary(ctx, t.source)
	if err != nil {
		return stored, err
	}
	if stored.Of == (outboxsql.Identity{}) {
		return (&unsent.Recorder{Source: m.Source, NATS: conn, SQL: m.read, Checkpoint: cp}).Derive(ctx, t.source, t.sql, stored)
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
		return keys.Read(ctx, tx, t.sql, outboxsql.And(where, t.sql.Created("<", m.cutoff())), unsent.Unproven)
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
	lacking := []string{"NULL"}
	for key := range keys.Labels {
		lacking = append(lacking, outboxsql.Literal(event.KeyID(key)))
	}
	listed := "format('%s', " + t.sql.ID() + ") IN (SELECT unnest(ARRAY[" + strings.Join(lacking, ", ") + "]::text[]))"
	return outboxsql.Or(listed, fmt.Sprint(outboxsql.RowXID, " >= ", before.XID)), nil
}

// mostLacking limits the rows without a message, because every statement lists their ids. If there are more, the rows with a message stay too.
const mostLacking = 10_000
