package explain

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// findDoneBefore finds out whether a row without a message was dealt with before tidegate took the outbox over. known means that it has set the
// state: StateDoneBefore, or StateExcluded if no bridge has polled yet. After an error the state means nothing. e.state must be read first.
func (e *explaining) findDoneBefore(ctx context.Context) (known bool, err error) {
	mayBePolledLater := e.Source.Polls() && !e.marked // polling publishes a row in a third state once it is pending again
	if !e.out.InTable || e.pending || mayBePolledLater {
		return false, nil
	}
	if e.Source.Polls() && e.state.Last == 0 {
		never, err := records.Of(e.Source, e.conn).NeverPolled(ctx)
		if err != nil || never {
			e.out.State, e.out.Detail = StateExcluded, "it is marked as published (outboxes[].published), so the first start leaves it out; NATS has no record that a bridge has polled this source"
			return never, err
		}
	}
	takeover, err := records.Of(e.Source, e.conn).Takeover(ctx, e.outbox)
	if err != nil {
		return false, errorpolicy.FromNATS(err)
	}
	if known, err = takeover.Has(ctx, e.sql, e.outbox.Spec(), e.event.ID); !known {
		return false, err
	}
	e.out.State, e.out.Detail = StateDoneBefore, "it was marked as published before tidegate first published this outbox: the earlier relay has sent it, and tidegate has left it out"
	if mark := e.outbox.Spec().Published; mark.Pending != nil && mark.Done == "" {
		e.out.Detail = "it was not pending when tidegate first published this outbox: the earlier relay has sent it or given it up, and tidegate has left it out"
	} else if !e.marked {
		e.out.Detail = "its mark is neither pending nor done (outboxes[].published), and it was not pending when tidegate first published this outbox, so tidegate has left it out"
	}
	return true, nil
}
