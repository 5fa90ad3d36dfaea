package inbox

import (
	"context"
	"encoding/json"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// Parked is an event that has failed, the first unfinished one of its aggregate.
type Parked struct {
	// ID is the argument for Retry and Discard.
	ID    int64  `json:"id"`
	Event string `json:"msg_id"`
	// Aggregate consists of source, table, aggregate type and aggregate id.
	Aggregate string `json:"aggregate"`
	Subject   string `json:"subject"`
	Error     string `json:"error"`
	Attempts  int    `json:"attempts"`
	// Waiting counts the later events of the aggregate.
	Waiting int `json:"waiting"`
	// ParkedAt is when the event failed first.
	ParkedAt time.Time `json:"parked_at"`
	// RetryAt is when the event is tried again. If it is nil, the event waits for Retry.
	RetryAt *time.Time `json:"retry_at"`
}

const (
	listSQL = `SELECT coalesce(json_agg(p ORDER BY p.id), '[]')::text FROM (
		SELECT DISTINCT ON (aggregate) *, count(*) OVER (PARTITION BY aggregate) - 1 AS waiting
		  FROM (SELECT id, msg_id, aggregate, subject, error, attempts, parked_at,
		               CASE WHEN retry_at = ` + receiver.SendingSQL + ` THEN now() ELSE retry_at END AS retry_at
		          FROM tidegate_inbox.parked WHERE consumer = $1) AS r
		 ORDER BY aggregate, id) AS p WHERE p.error IS NOT NULL`

	retrySQL = `WITH due AS (UPDATE tidegate_inbox.parked SET retry_at = CASE WHEN retry_at = ` + receiver.SendingSQL + ` THEN retry_at ELSE now() END
			WHERE consumer = $1 AND error IS NOT NULL
			AND ($2 = '[]' OR id IN (SELECT value::bigint FROM json_array_elements_text($2::json))) RETURNING 1)
		SELECT count(*) FROM due WHERE ` + limitIdleSQL

	// discardSQL leaves out the events that a running instance is sending. It also counts all events that had these ids at its start.
	discardSQL = `WITH chosen AS (SELECT value::bigint FROM json_array_elements_text($2::json)),
		gone AS (DELETE FROM tidegate_inbox.parked WHERE consumer = $1 AND id IN (TABLE chosen)
			AND (retry_at IS DISTINCT FROM ` + receiver.SendingSQL + `
				OR NOT EXISTS (SELECT FROM tidegate_inbox.reader WHERE consumer = $1 AND ` + receiver.RunningSQL + `)) RETURNING 1)
	SELECT (SELECT count(*) FROM gone), (SELECT count(*) FROM tidegate_inbox.parked WHERE consumer = $1 AND id IN (TABLE chosen))
		WHERE ` + limitIdleSQL
)

// Parked returns the events that have failed, the oldest first. It needs no running consumer, and neither do Retry and Discard.
func (c *Consumer) Parked(ctx context.Context) ([]Parked, error) {
	var text string
	if err := query(ctx, c.store, []any{&text}, listSQL, c.cfg.Name); err != nil {
		return nil, err
	}
	var list []Parked
	err := json.Unmarshal([]byte(text), &list)
	return list, err
}

// Retry makes the active instance try parked events again at once; without ids, all of them. It returns how many there are.
func (c *Consumer) Retry(ctx context.Context, ids ...int64) (count int, err error) {
	err = query(ctx, c.store, []any{&count}, retrySQL, c.cfg.Name, idList(ids))
	return count, err
}

// Discard deletes parked events, which are then never applied. The next event of the aggregate follows. If an attempt is under way,
// Discard waits for its outcome. It returns how many events it has deleted.
func (c *Consumer) Discard(ctx context.Context, ids ...int64) (count int, err error) {
	for {
		var deleted, found int
		if err := query(ctx, c.store, []any{&deleted, &found}, discardSQL, c.cfg.Name, idList(ids)); err != nil {
			return count, err
		}
		count += deleted
		if deleted == found {
			return count, nil
		}
		if !wait(ctx, minPause) {
			return count, ctx.Err()
		}
	}
}

// idList returns ids as a JSON array, which may be empty.
func idList(ids []int64) string { return toJSON(append([]int64{}, ids...)) }
