package inboxes

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

const firstWaitingSQL = `SELECT id, msg_id, aggregate, subject, attempts, later, parked_at,
		CASE WHEN retry_at = ` + receiver.SendingSQL + ` THEN now() ELSE retry_at END, now()
	FROM (SELECT DISTINCT ON (aggregate) id, msg_id, aggregate, subject, attempts, parked_at, retry_at, error,
			count(*) OVER (PARTITION BY aggregate) - 1 AS later
		FROM tidegate_inbox.parked WHERE consumer = $1 ORDER BY aggregate, id) AS firsts
	WHERE error IS NULL ORDER BY id`

// FirstWaiting returns the events that are the first of their aggregates in the table and have not failed, the oldest first.
// The table does not say whether the application has refused such an event, or whether it is only backlog.
func (in *Inbox) FirstWaiting(ctx context.Context) ([]Event, error) {
	rows, _ := in.pool.Query(ctx, firstWaitingSQL, in.Name) // CollectRows returns the error
	events, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (Event, error) {
		e := Event{NotFailed: true}
		err := row.Scan(&e.ID, &e.Event, &e.Aggregate, &e.Subject, &e.Attempts, &e.Waiting, &e.ParkedAt, &e.RetryAt, &e.ReadAt)
		return e, err
	})
	return events, in.explain(err, "read the parked events of")
}
