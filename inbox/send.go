package inbox

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// sender sends the events of a session to a receiver. No transaction is open during a request.
//
// An event is sent only after the one before it, of the same aggregate, is recorded as accepted. Every write needs the lease. An
// instance that has lost it may still complete a request, and its successor repeats that one, so the application must skip repeats.
type sender struct {
	session *session
	// starting ends when no further request may begin, and handling when those under way are abandoned.
	starting, handling context.Context //nolint:containedctx // they are the session's, and no call's

	checks  sharedStatement[*Event, map[string]bool]
	records sharedStatement[*Event, struct{}]
	// sending holds the aggregates whose parked event is under way. Its row may be deleted meanwhile.
	sending sync.Map
	// lookingUp is held while the next parked event of an aggregate is read. Thousands may be due, and must leave connections to the rest.
	lookingUp sync.Mutex
	// parking is held while waiting events are stored, so that only one lane at a time has copies of its events in memory.
	parking sync.Mutex

	// leasedAt is when the last renewal of the lease began.
	leasedAt atomic.Pointer[time.Time]
	// waitedAt is when events last waited for the application.
	waitedAt atomic.Pointer[time.Time]
	// shown means that the table has a reason for waiting from this instance. It belongs to renewed.
	shown bool
}

const (
	// checkAtOnce is how many events of a lane are checked together.
	checkAtOnce = 100

	// leasedSQL holds if $2 has the lease of the consumer $1.
	leasedSQL = `EXISTS (SELECT FROM tidegate_inbox.active WHERE consumer = $1 AND holder = $2::uuid AND server = pg_postmaster_start_time())`

	// checkSQL returns the ids for which claimSQL would return no row. With EXISTS or IN, the planner may read all rows of the consumer.
	checkSQL = `SELECT ` + leasedSQL + `, json_object_agg(id, true)::text FROM json_to_recordset($3::text::json) AS e (id text, aggregate text, markers text)
		WHERE (SELECT true FROM tidegate_inbox.processed WHERE consumer = $1 AND msg_id = e.id)
			OR (SELECT true FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate = e.aggregate LIMIT 1)
			OR (SELECT true FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate = e.markers LIMIT 1)
			OR CASE WHEN e.aggregate = e.markers THEN (SELECT true FROM tidegate_inbox.parked WHERE consumer = $1 AND ` + markersSQL + ` = e.markers LIMIT 1) END`

	// Ids are inserted in their order, so that two instances cannot deadlock.
	recordSQL = `WITH lease AS (SELECT ` + leasedSQL + ` AS held),
		recorded AS (INSERT INTO tidegate_inbox.processed (consumer, msg_id) SELECT $1, id FROM json_array_elements_text($3::text::json) AS id, lease
			WHERE held ORDER BY id COLLATE "C" ON CONFLICT DO NOTHING)
	SELECT held FROM lease`
)

func newSender(s *session, starting, handling context.Context) *sender {
	d := &sender{session: s, starting: starting, handling: handling}
	d.checks.run = d.checkAll
	d.records.run = d.recordAll
	d.leasedAt.Store(new(time.Now()))
	d.waitedAt.Store(&time.Time{})
	return d
}

// dispatch gives each lane a goroutine, until the session ends. The receiver limits the requests, so a lane that waits delays no other.
func (s *sender) dispatch(start func(func() error)) error {
	if err := s.unmarkParked(); err != nil {
		return err
	}
	for {
		select {
		case l := <-s.session.queue.ready:
			if l.parked {
				start(func() error { return s.releaseLane(l) })
			} else {
				start(func() error { return s.sendLane(l) })
			}
		case <-s.starting.Done():
			return nil
		}
	}
}

// sendLane finishes the first events of a lane, and hands the lane back. After an error it keeps the lane, because the session ends.
func (s *sender) sendLane(l *lane) error {
	events := s.session.queue.peek(l, checkAtOnce)
	skipped, err := s.checks.do(events...)
	if err != nil {
		return err
	}

	// A repeat is only counted. If the aggregate has parked events, all of these are stored behind them.
	behindRequest := s.isSending(events[0])
	isSkipped := func(e *Event) bool { return behindRequest || skipped[e.key] }
	if err := s.parkWaiting(events, isSkipped); err != nil {
		return err
	}

	sent := map[string]bool{}
	for _, e := range events {
		parked := false
		switch {
		case isSkipped(e):
		case sent[e.key]:
			s.session.stats.duplicates.Add(1)
		default:
			if parked, err = s.send(e); err != nil {
				return err
			}
			sent[e.key] = true
		}
		s.session.queue.advance(l)
		if parked { // The others are checked again, and wait behind it.
			break
		}
	}
	s.session.queue.finishFirst(l, 0)
	return nil
}

func (s *sender) isSending(e *Event) bool {
	_, own := s.sending.Load(e.aggregate)
	_, marker := s.sending.Load(e.markers)
	return own || marker
}

// send returns once an event is accepted and recorded, or parked. Other outcomes are repeated without a limit, after the delay that the
// receiver names. After an error the event is unfinished, parked means nothing, and the next session may send it again.
func (s *sender) send(e *Event) (parked bool, err error) {
	for {
		result, err := s.attempt(e)
		if err != nil {
			return false, err
		}

		switch {
		case result.Outcome == receiver.Accepted:
			_, err := s.records.do(e)
			return false, err
		case result.Outcome == receiver.Failed:
			return true, s.retryStatement(e, func() error { return s.session.park(s.handling, e, failureOf(result)) })
		case result.Outcome == receiver.Aside, result.Outcome == receiver.Refused && s.refusalsFillMemory():
			return true, s.retryStatement(e, func() error { return s.setAside(e, result) })
		}

		if !wait(s.starting, result.After) {
			return false, s.starting.Err()
		}
	}
}

// attempt sends an event from memory once, unless it has to make room. Then, or if the receiver gives it no turn, nothing is sent, and the
// outcome is receiver.Aside: the caller parks it without counting an attempt.
func (s *sender) attempt(e *Event) (receiver.Result, error) {
	aside := receiver.Result{Outcome: receiver.Aside}
	// After an outage every event is old, although its aggregate is not slow.
	if s.session.blocksReading(e) && time.Since(*s.waitedAt.Load()) > s.session.maxBlocking {
		return aside, nil
	}

	turn, err := s.await(e.key)
	if errors.Is(err, receiver.ErrAside) {
		return aside, nil
	}
	if err != nil {
		return receiver.Result{}, err
	}
	return s.request(turn, e)
}

// await returns the turn of an event, at a time at which the lease cannot have expired. A turn is the receiver's permission for one
// request. The caller must use it with Send, or Cancel it.
func (s *sender) await(key string) (receiver.Turn, error) {
	for {
		turn, err := s.session.receiver.Await(s.starting, key)
		if err != nil || time.Since(*s.leasedAt.Load()) < s.session.expiry {
			return turn, err
		}
		turn.Cancel()
		if !wait(s.starting, s.session.beat) {
			return nil, s.starting.Err()
		}
	}
}

func (s *sender) request(turn receiver.Turn, e *Event) (receiver.Result, error) {
	result := turn.Send(s.handling, &receiver.Event{ID: e.ID, Subject: e.Subject, Header: e.Header, Body: e.Data})
	return result, s.handling.Err() // An abandoned request says nothing about its event.
}

// refusalsFillMemory reports whether the application refuses all events in memory, but might accept those that cannot be read meanwhile.
func (s *sender) refusalsFillMemory() bool {
	w := s.session.receiver.Waiting()
	return w.Cause != "" && time.Since(w.Since) > s.session.maxBlocking && s.session.queue.isFull()
}

// setAside parks an event without counting an attempt.
func (s *sender) setAside(e *Event, result receiver.Result) error {
	var cause error
	if result.Outcome == receiver.Aside && result.Reason != "" {
		cause = failureOf(result).err
	}
	_, err := s.session.parkAs(s.handling, e, 0, cause, float64(result.After.Milliseconds()))
	return err
}

// parkWaiting stores the chosen events to wait, unless they were claimed before.
func (s *sender) parkWaiting(events []*Event, chosen func(*Event) bool) error {
	var distinct []*Event
	seen := map[string]bool{}
	for _, e := range events {
		if chosen(e) && !seen[e.key] {
			distinct = append(distinct, e)
			seen[e.key] = true
		}
	}

	for len(distinct) > 0 {
		part := firstBytes(distinct, batchBytes) // The statement takes several times their size.
		distinct = distinct[len(part):]
		err := s.retryStatement(part[0], func() error {
			s.parking.Lock()
			defer s.parking.Unlock()
			ctx, cancel := context.WithTimeout(s.handling, s.session.cfg.Timeout)
			defer cancel()
			_, err := s.session.parkAll(ctx, part, chosen)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// firstBytes returns the first events, up to the one with which they reach a size.
func firstBytes(events []*Event, size int) []*Event {
	for i, e := range events {
		size -= e.size
		if size <= 0 {
			return events[:i+1]
		}
	}
	return events
}

// checkAll returns the keys of the events that must not be sent now: they are repeats, or wait behind parked events.
func (s *sender) checkAll(events []*Event) (skipped map[string]bool, err error) {
	rows := make([]batchRow, len(events))
	for i, e := range events {
		rows[i] = batchRow{ID: e.key, Aggregate: e.aggregate, Markers: e.markers}
	}
	err = s.runUnderLease(events[0], []any{fromJSON{&skipped}}, checkSQL, toJSON(rows))
	return skipped, err
}

// recordAll stores the ids of events that were accepted.
func (s *sender) recordAll(events []*Event) (struct{}, error) {
	keys := make([]string, len(events))
	for i, e := range events {
		keys[i] = e.key
	}
	err := s.runUnderLease(events[0], nil, recordSQL, toJSON(keys))
	if err == nil {
		s.session.stats.countHandled(events...)
	}
	return struct{}{}, err
}

// runUnderLease runs a statement about e that is safe to repeat. $1 and $2 are those of leasedSQL, which must be its first column. dest and
// args are the other columns and parameters. Without the lease, the error is errTakenOver. e is only named in the log.
func (s *sender) runUnderLease(e *Event, dest []any, text string, args ...any) error {
	var leased bool
	dest = append([]any{&leased}, dest...)
	args = append([]any{s.session.cfg.Name, s.session.lease.holder}, args...)

	err := s.retryStatement(e, func() error { return s.statement(dest, text, args...) })
	if err == nil && !leased {
		return errTakenOver
	}
	return err
}

func (s *sender) statement(dest []any, text string, args ...any) error {
	ctx, cancel := context.WithTimeout(s.handling, s.session.cfg.Timeout)
	defer cancel()
	if store, ok := s.session.store.(*pgxStore); ok {
		return store.statement(ctx, dest, text, args...)
	}
	return query(ctx, s.session.store, dest, text, args...)
}

// retryStatement repeats a statement about e for as long as that may help.
func (s *sender) retryStatement(e *Event, statement func() error) error {
	return s.session.repeat(s.handling, e, statement(), statement)
}
