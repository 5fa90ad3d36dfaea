package inbox

import (
	"database/sql"
	"errors"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// A parked event's id is recorded already, so only its row shows that it is not delivered. That row is deleted after it was accepted.
var (
	nextParkedSQL = `SELECT id, msg_id FROM tidegate_inbox.parked AS p WHERE ` + releasableSQL

	// markSQL returns the parked event $4 if it is still the next one, and makes Discard wait.
	markSQL = `UPDATE tidegate_inbox.parked AS p SET retry_at = ` + receiver.SendingSQL + ` WHERE id = $4 AND ` + releasableSQL + `
		RETURNING msg_id, subject, headers::text, body, attempts`

	unmarkSQL = `WITH unmarked AS (UPDATE tidegate_inbox.parked SET retry_at = now()
			WHERE consumer = $1 AND retry_at = ` + receiver.SendingSQL + ` AND ` + leasedSQL + `)
	SELECT ` + leasedSQL

	deliveredSQL = `WITH gone AS (DELETE FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate = $3 AND id = $4 AND ` + leasedSQL + `)
	SELECT ` + leasedSQL

	// If $6 is NULL, the error stays as it is.
	postponeSQL = `WITH postponed AS (UPDATE tidegate_inbox.parked
			SET attempts = $5, error = coalesce($6, error), retry_at = now() + $7::float8 * interval '1 ms'
			WHERE consumer = $1 AND aggregate = $3 AND id = $4 AND ` + leasedSQL + `)
	SELECT ` + leasedSQL
)

// unmarkParked makes the events due that an earlier instance was sending. Otherwise Discard would wait for them during an outage.
func (s *sender) unmarkParked() error { return s.runUnderLease(&Event{}, nil, unmarkSQL) }

// releaseLane sends the first parked event of an aggregate if it is due, and hands the lane back.
func (s *sender) releaseLane(l *lane) error {
	accepted, err := s.sendParked(l.aggregate)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	s.session.queue.released(l, accepted)
	return nil
}

// sendParked makes one attempt with the first parked event of an aggregate. It deletes the row if the event is accepted, and postpones it
// after any other answer. It returns sql.ErrNoRows if no event is due, or the lease was lost before the request. After another error the
// row may stay marked as being sent, until the next session calls unmarkParked.
func (s *sender) sendParked(aggregate string) (accepted bool, err error) {
	id, key, err := s.nextParked(aggregate)
	if err != nil {
		return false, err
	}

	// The wait may be long. So the row is marked and read only afterwards, and an operator can still discard or correct it.
	turn, err := s.await(key)
	if errors.Is(err, receiver.ErrAside) { // The next beat finds the row again, or its successor if it was discarded.
		return false, nil
	}
	if err != nil {
		return false, err
	}

	s.sending.Store(aggregate, true)
	defer s.sending.Delete(aggregate)
	var attempts int
	row := batchRow{Aggregate: aggregate}
	err = s.statement([]any{&row.ID, &row.Subject, &row.Headers, &row.Body, &attempts}, markSQL, s.session.cfg.Name, aggregate, s.session.lease.holder, id)
	if err != nil {
		turn.Cancel()
		return false, err
	}

	e := parkedEvent(row)
	result, err := s.request(turn, e)
	if err != nil {
		return false, err
	}
	if result.Outcome != receiver.Accepted {
		return false, s.postpone(e, id, attempts, result)
	}

	if err := s.runUnderLease(e, nil, deliveredSQL, aggregate, id); err != nil {
		return false, err
	}
	s.session.stats.countHandled(e)
	return true, nil
}

// nextParked returns the number and the key of an aggregate's first parked event, or sql.ErrNoRows if that is not due.
func (s *sender) nextParked(aggregate string) (id int64, key string, err error) {
	s.lookingUp.Lock()
	defer s.lookingUp.Unlock()
	if ended(s.starting) {
		return 0, "", s.starting.Err()
	}

	err = s.statement([]any{&id, &key}, nextParkedSQL, s.session.cfg.Name, aggregate, s.session.lease.holder)
	return id, key, err
}

// postpone stores the result of a request that was not accepted in the row of its event. That also ends the mark of markSQL. attempts is
// the count before the request, and only receiver.Failed raises it.
func (s *sender) postpone(e *Event, id int64, attempts int, result receiver.Result) (err error) {
	failed := failureOf(result)
	var reason any
	if result.Outcome != receiver.Later && result.Reason != "" {
		if reason, err = s.session.errorText(s.handling, failed.err); err != nil {
			return err
		}
	}

	if result.Outcome != receiver.Failed {
		return s.runUnderLease(e, nil, postponeSQL, e.aggregate, id, attempts, reason, float64(result.After.Milliseconds()))
	}

	attempts++
	pause := s.session.retryDelay(attempts)
	if err := s.runUnderLease(e, nil, postponeSQL, e.aggregate, id, attempts, reason, pause); err != nil {
		return err
	}
	s.session.reportFailure(e, attempts, pause, failed)
	return nil
}
