package accept

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// rebaseTables carries the tables over to the new checkpoint. After a loss, all are copied. cp is nil if no checkpoint is of this database.
func (a *Acceptance) rebaseTables(ctx context.Context, cp *publish.Checkpoint, srv *history.Server) (err error) {
	var ledger changes.Ledger
	if cp != nil {
		if ledger, err = changes.DecodeLedger(cp.Tables); err != nil {
			return &publish.CheckpointError{Source: cp.Source, Err: err}
		}
	} else if len(a.source.Tables) > 0 {
		ledger.Renumbered = srv.WALEnd // their ranges are lost
	}
	if len(a.Findings) > 0 {
		ledger.Rebase("a loss was accepted", srv.Timeline, srv.Confirmed, srv.WALEnd)
		if names := a.source.TableNames(); len(names) > 0 {
			a.Findings = append(a.Findings, history.Finding{
				What: "the streams may not agree with the tables " + strings.Join(names, ", "),
				Lost: "their changes of that time; the next start copies their present rows",
			})
			err = a.discardCopied(ctx, names)
		}
	}
	a.Next.Tables = ledger.Encode()
	return err
}

// discardCopied discards the parked rows of earlier copies. They have no position that would show whether the server still has them.
func (a *Acceptance) discardCopied(ctx context.Context, tables []string) error {
	all, err := parking.List(ctx, a.conn, a.source.Config.Source.Name)
	before := len(a.discard)
	for _, r := range all {
		if r.State.Unresolved() && r.Run != "" && slices.Contains(tables, r.Table) {
			a.discard = append(a.discard, r.Ref())
		}
	}
	if n := len(a.discard) - before; n > 0 {
		a.Findings = append(a.Findings, history.Finding{
			What: fmt.Sprintf("%d parked rows belong to earlier copies of tables", n), Lost: "nothing: they are discarded, and the next copy replaces them",
		})
	}
	return err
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
	c, created := a.source.Config.Slot, false
	for _, o := range a.source.Tables {
		t := incident.Table{Name: o.Changes.Table, Stream: o.StreamName}
		if refused := (*slot.RefusedError)(nil); errors.As(o.Refused, &refused) {
			t.Problem, t.Fix = refused.Seen, refused.Fix
		} else if in, err := catalog.ReadMembership(ctx, sql, o.Shape, c.TablesPublication, c.Publication, a.source.Slot.Features); err != nil {
			return err
		} else if may, err := a.mayPublish(ctx, sql, c.TablesPublication, []string{t.Name}); err != nil {
			return err
		} else if creates := in.Remedy == catalog.Create; in.Seen != "" && (!in.Absent || !may) && (!creates || !created) { // only one can create it
			if t.Problem, t.Fix = in.Seen, in.Fix; in.Remedy != catalog.Advice {
				t.Fix, t.SQL, created = "", in.Fix, created || creates
			}
			if in.Overwrites {
				t.Fix = "unless another program relies on the publication as it is, run this as the table's owner"
			}
		}
		a.State.Tables = append(a.State.Tables, t)
	}
	return nil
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
