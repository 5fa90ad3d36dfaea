package explain

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// findDoneBefore finds out whether a row without a message was dealt with before tidegate took the outbox over. known means that it has set the
// state: StateDoneBefore, or StateExcluded if no bridge has polled yet. After an error the state means nothing. x.state must be read first.
func (x *explaining) findDoneBefore(ctx context.Context) (known bool, err error) {
	mayBePolledLater := x.Source.Polls() && !x.marked // polling publishes a row in a third state once it is pending again
	if !x.out.InTable || x.pending || mayBePolledLater {
		return false, nil
	}
	if x.Source.Polls() && x.state.Last == 0 {
		never, err := records.Of(x.Source, x.conn).NeverPolled(ctx)
		if err != nil || never {
			x.out.State, x.out.Detail = StateExcluded, "it is marked as published (outboxes[].published), so the first start leaves it out; NATS has no record that a bridge has polled this source"
			return never, err
		}
	}
	takeover, err := records.Of(x.Source, x.conn).Takeover(ctx, x.outbox)
	if err != nil {
		return false, errorpolicy.FromNATS(err)
	}
	if known, err = takeover.Has(ctx, x.sql, x.outbox.Spec(), x.event.ID); !known {
		return false, err
	}
	x.out.State, x.out.Detail = StateDoneBefore, "it was marked as published before tidegate first published this outbox: the earlier relay has sent it, and tidegate has left it out"
	if mark := x.outbox.Spec().Published; mark.Pending != nil && mark.Done == "" {
		x.out.Detail = "it was not pending when tidegate first published this outbox: the earlier relay has sent it or given it up, and tidegate has left it out"
	} else if !x.marked {
		x.out.Detail = "its mark is neither pending nor done (outboxes[].published), and it was not pending when tidegate first published this outbox, so tidegate has left it out"
	}
	return true, nil
}
