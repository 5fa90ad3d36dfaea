package inboxes

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// Successors is what has become of the events that waited behind those that a retry has finished.
type Successors struct {
	Failed []Event
	// Untried counts those that the consumer has not reached yet.
	Untried int
	// Draining is set if the time has run out while the consumer was working off the retried events or their successors.
	Draining bool
}

// Retry makes events due, and sets their outcomes. If the consumer runs, it waits until they and their successors have been tried, or
// the time is over. In the latter case it updates Running and Wait. A timeout is no error: the open events stay Requested. With a Duration of 0 it
// looks only once.
func (in *Inbox) Retry(ctx context.Context, events []Event, timeout Timeout) (Successors, error) {
	const newestSQL = "SELECT coalesce(max(id), 0) FROM tidegate_inbox.parked WHERE consumer = $1"
	var newest int64 // a busy aggregate keeps getting later ones
	if err := in.pool.QueryRow(ctx, newestSQL, in.Name).Scan(&newest); err != nil {
		return Successors{}, in.explain(err, "read the parked events of")
	}
	if _, err := in.consumer.Retry(ctx, idsOf(events)...); err != nil {
		return Successors{}, in.explain(err, "retry the parked events of")
	}
	for watch := newProgress(timeout, time.Now(), len(events)); ; {
		left, err := in.countLeft(ctx, newest)
		if err != nil {
			return Successors{}, err
		}
		failed, err := in.Parked(ctx)
		if err != nil {
			return Successors{}, err
		}
		open := updateOutcomes(events, failed)
		later := successors(events, failed, left)
		if open+later.Untried == 0 || !in.Running || timeout.Duration <= 0 {
			return later, nil
		}

		now := time.Now()
		if len(later.Failed) > 0 || slices.ContainsFunc(events, func(e Event) bool { return e.Outcome == Failed }) {
			watch.Extend = false // The retry can no longer succeed.
		}
		watch.record(now, open, later.Untried)
		if watch.expired(now) {
			err := in.refresh(ctx)
			later.Draining = watch.moving(now) && in.Running && in.Wait == nil
			return later, err
		}
		if err := retry.Sleep(ctx, 250*time.Millisecond); err != nil {
			return later, err
		}
	}
}

// refresh reads Running and Wait again.
func (in *Inbox) refresh(ctx context.Context) error {
	now, err := Open(ctx, in.reader, in.Name)
	if err != nil {
		return err
	}
	defer now.Close()
	in.Running, in.Wait = now.Running, now.Wait
	return nil
}

// countLeft counts the waiting events up to an id, by aggregate.
func (in *Inbox) countLeft(ctx context.Context, newest int64) (left map[string]int, err error) {
	const query = `SELECT coalesce(json_object_agg(aggregate, n), '{}') FROM (SELECT aggregate, count(*) AS n FROM tidegate_inbox.parked
		WHERE consumer = $1 AND id <= $2 AND error IS NULL GROUP BY aggregate) AS waiting`
	err = in.pool.QueryRow(ctx, query, in.Name, newest).Scan(&left)
	return left, in.explain(err, "read the parked events of")
}

// updateOutcomes sets the outcomes of the retried events, and returns how many are still Requested. failed lists the events that are parked with
// an error now. An event stays Failed in later calls while it is listed, although it has taken over the new number of attempts.
func updateOutcomes(events, failed []Event) (open int) {
	parked := map[int64]Event{}
	for _, e := range failed {
		parked[e.ID] = e
	}
	for i := range events {
		e := &events[i]
		switch now, stays := parked[e.ID]; {
		case !stays:
			e.Outcome = Finished
		case now.Attempts > e.Attempts || e.Outcome == Failed:
			e.Parked, e.ReadAt, e.Outcome = now.Parked, now.ReadAt, Failed
		default:
			e.Outcome = Requested
			open++
		}
	}
	return open
}

// successors returns what has become of the events behind the Finished ones of retried. failed lists the events that are parked with an error now,
// and left is the result of countLeft. Events behind a failed successor are not Untried, because the consumer will not reach them.
func successors(retried, failed []Event, left map[string]int) (later Successors) {
	released := func(aggregate string) bool {
		return slices.ContainsFunc(retried, func(e Event) bool { return e.Outcome == Finished && holdsUp(e.Aggregate, aggregate) })
	}
	blocked := map[string]bool{}
	for _, e := range failed {
		if released(e.Aggregate) {
			e.Outcome = Failed
			later.Failed = append(later.Failed, e)
			blocked[e.Aggregate] = true
		}
	}
	for aggregate, n := range left {
		if !blocked[aggregate] && released(aggregate) {
			later.Untried += n
		}
	}
	return later
}

// holdsUp reports whether a parked event of one aggregate makes those of another wait. A marker holds up its whole table.
func holdsUp(parked, other string) bool {
	if table, marker := strings.CutSuffix(parked, "/$all"); marker && strings.HasPrefix(other, table+"/") {
		return true
	}
	return parked == other
}

// RetryDenied reports whether the connected role is known to lack the privilege that Retry needs.
func (in *Inbox) RetryDenied(ctx context.Context) (denied bool) {
	err := in.pool.QueryRow(ctx, "SELECT NOT has_column_privilege('tidegate_inbox.parked', 'retry_at', 'UPDATE')").Scan(&denied)
	return err == nil && denied
}
