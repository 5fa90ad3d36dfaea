package explain

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// correctFromRecords corrects the state of a row without a message, if the records show that it was not sent, or leave that open. The state
// becomes StateWaiting in the first case, and StateUnknown in the second. It stays if no such rule of package rowstate applies, or if the table
// does not fit the configuration.
func (x *explaining) correctFromRecords(ctx context.Context) error {
	keepsRows := x.outbox.Replayable() == nil
	if !x.out.InTable || x.out.State == StateExcluded || !keepsRows {
		return nil
	}
	t, err := x.outbox.Fitting(ctx, x.sql)
	if t == nil {
		return err
	}

	var recorded rowstate.Records
	if !x.Source.Polls() {
		counter := unsent.Counter{Source: x.Source, Timeout: source.AnswerTimeout}
		if recorded.Boundary, err = counter.Boundary(ctx, x.sql, x.conn, x.outbox, t); err != nil {
			return err
		}
	}
	gap, err := records.Of(x.Source, x.conn).ReadGap(ctx)
	if err != nil {
		return err
	}

	return outboxsql.Reading(ctx, x.sql, func(tx pgx.Tx) (err error) {
		if gap != nil {
			if recorded.Doubtful, recorded.InGap, err = gap.Rows(ctx, tx, t, x.outbox.StreamName); err != nil {
				return err
			}
		}
		if x.out.State == StateWaiting { // the slot may yet send it
			recorded.Boundary.Unproven = outboxsql.RowSet{}
		}
		rules := rowstate.Of(t, recorded).Only(rowstate.NotSent, rowstate.Unknown)
		query := "SELECT min(" + rules.First("NULL") + ")" + t.From() + " WHERE " + outboxsql.And(t.ID()+" = "+outboxsql.Literal(string(x.event.ID)), t.Ours())
		var index *int
		if err := tx.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&index); err != nil || index == nil {
			return err
		}
		rule := &rules[*index]
		x.out.State, x.out.Detail = StateUnknown, rule.OfRow()+"; "+rule.Next
		if rule.Class == rowstate.NotSent {
			x.out.State = StateWaiting
		}
		return nil
	})
}
