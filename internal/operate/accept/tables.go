package accept

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// rebaseTables carries the tables over to the new checkpoint. After a loss, all are copied. cp is nil if no checkpoint is of this database.
// Any finding so far counts as a loss. a.Plan must be set.
func (a *Acceptance) rebaseTables(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) error {
	ledger, err := history.LedgerOf(cp)
	if err != nil {
		return err
	}
	if cp == nil && len(a.source.Tables) > 0 {
		ledger.Renumbered = srv.WALEnd // their ranges are lost
	}

	afterLoss := len(a.Findings) > 0
	if afterLoss {
		ledger.Rebase("a loss was accepted", srv.Timeline, srv.Confirmed, srv.WALEnd)
	}
	a.Next.Tables = ledger.Encode()

	names := a.source.TableNames()
	if !afterLoss || len(names) == 0 {
		return nil
	}
	a.Findings = append(a.Findings, history.Finding{
		What: "the streams may not agree with the tables " + strings.Join(names, ", "),
		Lost: "their changes of that time; the next start takes a snapshot of each table",
	})
	return a.discardCopied(ctx, names)
}

// discardCopied plans to discard the parked rows of earlier copies. They have no position that would show whether the server still has them.
func (a *Acceptance) discardCopied(ctx context.Context, tables []string) error {
	rows, err := parking.List(ctx, a.conn, a.sourceName())
	if err != nil {
		return err
	}

	var copied []parking.Ref
	for _, r := range rows {
		isOfCopy := r.Run != "" && slices.Contains(tables, r.Table)
		if isOfCopy && r.State.Unresolved() {
			copied = append(copied, r.Ref())
		}
	}
	if len(copied) == 0 {
		return nil
	}

	a.discard = append(a.discard, copied...)
	a.Findings = append(a.Findings, history.Finding{
		What: units.Count(len(copied), "parked row belongs to an earlier snapshot of a table", "parked rows belong to earlier snapshots of tables"),
		Lost: "nothing: " + units.Agree(len(copied), "it is discarded, and the next snapshot replaces it", "they are discarded, and the next snapshot replaces them"),
	})
	return nil
}

// readTables adds the published tables to the State, each with what keeps it from being published.
func (a *Acceptance) readTables(ctx context.Context) error {
	if len(a.source.Tables) == 0 {
		return nil
	}
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)

	creationIsShown := false
	for _, o := range a.source.Tables {
		t, creates, err := a.readTable(ctx, sql, o)
		if err != nil {
			return err
		}
		if creates && creationIsShown { // a second CREATE PUBLICATION would fail
			t = incident.Table{Name: t.Name, Stream: t.Stream}
		}
		creationIsShown = creationIsShown || creates
		a.State.Tables = append(a.State.Tables, t)
	}
	return nil
}

// readTable returns a table with its problem, if it has one that a person must fix. creates means that the fix creates the publication.
func (a *Acceptance) readTable(ctx context.Context, sql *pgx.Conn, o *source.Outbox) (t incident.Table, creates bool, err error) {
	t = incident.Table{Name: o.Changes.Table, Stream: o.StreamName}
	if refused, is := errors.AsType[*slot.RefusedError](o.Refused); is {
		t.Problem, t.Fix = refused.Seen, refused.Fix
		return t, false, nil
	}

	c := a.source.Config.Slot
	membership, err := catalog.ReadMembership(ctx, sql, o.Shape, c.TablesPublication, c.Publication, a.source.Slot.Features)
	if err != nil {
		return t, false, err
	}
	may, err := a.mayPublish(ctx, sql, c.TablesPublication, []string{t.Name})
	if err != nil {
		return t, false, err
	}
	bridgeAddsIt := membership.Absent && may
	if membership.Seen == "" || bridgeAddsIt {
		return t, false, nil
	}

	t.Problem = membership.Seen
	if membership.Remedy == catalog.Advice {
		t.Fix = membership.Fix
	} else {
		t.SQL = membership.Fix
	}
	if membership.Overwrites {
		t.Fix = "unless another program relies on the publication as it is, run this as the table's owner"
	}
	return t, membership.Remedy == catalog.Create, nil
}

// describeTables reads the published tables, because their subjects depend on them.
func (a *Acceptance) describeTables(ctx context.Context, cp *publish.Checkpoint) error {
	if len(a.source.Tables) == 0 {
		return nil
	}
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	return a.source.DescribeTablesOf(ctx, sql, cp)
}
