package inboxes

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

const (
	deleteUnlessSendingSQL = `DELETE FROM tidegate_inbox.parked
		WHERE consumer = $1 AND aggregate = $2 AND id = $3 AND retry_at IS DISTINCT FROM ` + receiver.SendingSQL

	parkedAndRunningSQL = `SELECT EXISTS (SELECT FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate = $2 AND id = $3)
		AND EXISTS (SELECT FROM tidegate_inbox.reader WHERE consumer = $1 AND ` + receiver.RunningSQL + `)`
)

// Discard deletes events. One that the consumer has applied meanwhile is Finished. If the request of an event is under way, Discard
// calls waiting, and waits for its outcome or for the end of its instance.
// It sets Outcome and MayBeApplied in events. After an error, the earlier events stay deleted.
func (in *Inbox) Discard(ctx context.Context, events []Event, waiting func(*Event)) error {
	for i := range events {
		if err := in.discardOne(ctx, &events[i], waiting); err != nil {
			return in.explain(err, "discard the parked events of")
		}
	}
	return nil
}

func (in *Inbox) discardOne(ctx context.Context, e *Event, waiting func(*Event)) error {
	// A request can begin at any moment, so one statement both looks for it and deletes.
	tag, err := in.pool.Exec(ctx, deleteUnlessSendingSQL, in.Name, e.Aggregate, e.ID)
	if err != nil {
		return err
	}
	if tag.RowsAffected() > 0 {
		e.Outcome = Discarded
		return nil
	}

	// The event was either being sent, or no longer parked.
	var mustWait bool
	if err := in.pool.QueryRow(ctx, parkedAndRunningSQL, in.Name, e.Aggregate, e.ID).Scan(&mustWait); err != nil {
		return err
	}
	if mustWait {
		waiting(e)
	}

	deleted, err := in.consumer.Discard(ctx, e.ID)
	if err != nil {
		return err
	}
	e.Outcome = Finished
	if deleted > 0 {
		e.Outcome, e.MayBeApplied = Discarded, true
	}
	return nil
}
