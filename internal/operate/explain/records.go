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
func (e *explaining) correctFromRecords(ctx context.Context) error {
	keepsRows := e.outbox.Replayable() == nil
	if !e.out.InTable || e.out.State == StateExcluded || !keepsRows {
		return nil
	}
	t, err := e.outbox.Fitting(ctx, e.sql)
	if t == nil {
		return err
	}

	var recorded rowstate.Records
	if !e.Source.Polls() {
		counter := unsent.Counter{Source: e.Source, Timeout: source.AnswerTimeout}
		if recorded.Boundary, err = counter.Boundary(ctx, e.sql, e.conn, e.outbox, t); err != nil {
			return err
		}
	}
	gap, err := records.Of(e.Source, e.conn).ReadGap(ctx)
	if err != nil {
		return err
	}

	return outboxsql.Reading(ctx, e.sql, func(tx pgx.Tx) (err error) {
		if gap != nil {
			if recorded.Doubtful, recorded.InGap, err = gap.Rows(ctx, tx, t, e.outbox.StreamName); err != nil {
				return err
			}
		}
		if e.out.State == StateWaiting { // the slot may yet send it
			recorded.Boundary.Unproven = outboxsql.RowSet{}
		}
		rules := rowstate.Of(t, recorded).Only(rowstate.NotSent, rowstate.Unknown)
		query := "SELECT min(" + rules.First("NULL") + ")" + t.From() + " WHERE " + outboxsql.And(t.IDIs(outboxsql.Literal(string(e.event.ID))), t.Ours())
		var index *int
		if err := tx.QueryRow(ctx, query, pgx.QueryExecModeExec).Scan(&index); err != nil || index == nil {
			return err
		}
		rule := &rules[*index]
		e.out.State, e.out.Detail = StateUnknown, rule.OfRow()+"; "+rule.Next
		if rule.Class == rowstate.NotSent {
			e.out.State = StateWaiting
		}
		return nil
	})
}
