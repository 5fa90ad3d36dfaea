package inbox

import (
	"cmp"
	"context"
	"errors"
	"slices"
)

// batchBytes is the size at which a batch takes no further event.
const batchBytes = 4 << 20

const (
	// claimAllSQL is claimSQL for many events, none of them a marker. It returns the ids that it has not claimed. Ids are inserted in
	// their order, so that two instances cannot deadlock.
	claimAllSQL = `WITH e AS (SELECT * FROM json_to_recordset($3::text::json) AS e (id text, aggregate text, markers text)),
		blocked AS (SELECT DISTINCT aggregate FROM tidegate_inbox.parked WHERE consumer = $1),
		claimed AS (INSERT INTO tidegate_inbox.processed (consumer, msg_id) SELECT $1, id FROM e
			WHERE EXISTS (SELECT FROM tidegate_inbox.active WHERE consumer = $1 AND holder = $2::uuid AND server = pg_postmaster_start_time())
				AND aggregate NOT IN (TABLE blocked) AND markers NOT IN (TABLE blocked)
			ORDER BY id COLLATE "C" ON CONFLICT DO NOTHING RETURNING msg_id)
	SELECT json_object_agg(id, true)::text, set_config('idle_in_transaction_session_timeout', $4, true) FROM e WHERE id NOT IN (TABLE claimed)`

	// parkAllSQL is parkSQL for many events that have not failed.
	parkAllSQL = `WITH e AS (SELECT * FROM ROWS FROM (json_to_recordset($3::text::json)
			AS (id text, aggregate text, subject text, headers text, body text)) WITH ORDINALITY),
		active AS (SELECT FROM tidegate_inbox.active WHERE consumer = $1 AND holder = $2::uuid AND server = pg_postmaster_start_time()),
		claimed AS (INSERT INTO tidegate_inbox.processed (consumer, msg_id) SELECT $1, id FROM e, active
			ORDER BY id COLLATE "C" ON CONFLICT DO NOTHING RETURNING msg_id),
		parked AS (INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, body)
			SELECT $1, aggregate, id, subject, headers::jsonb, decode(body, 'base64') FROM e
			 WHERE (id IN (TABLE claimed)) IS TRUE ORDER BY ordinality RETURNING 1) -- IS TRUE: hash, regardless of the estimate
	SELECT (SELECT count(*) FROM active), (SELECT count(*) FROM parked) WHERE ` + limitIdleSQL

	// takeMoreSQL follows takeSQL. It removes up to $4 more events and $5 bytes, as far as the first that has failed, is not due, or
	// waits for a marker.
	takeMoreSQL = `WITH next AS (SELECT id, bool_and(attempts = 0 AND (retry_at <= now()) IS TRUE) OVER earlier AS due,
				sum(coalesce(length(body), 0) + octet_length(headers::text)) OVER earlier AS bytes
			FROM (SELECT * FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate = $2 ORDER BY id LIMIT $4) AS p WINDOW earlier AS (ORDER BY id)),
		taken AS (DELETE FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate = $2 AND id <= (SELECT max(id) FROM next WHERE due AND bytes <= $5
			AND (id > (SELECT min(id) FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate = $3)) IS NOT TRUE) RETURNING *)
	SELECT json_agg(json_build_object('id', msg_id, 'subject', subject, 'headers', headers::text, 'body', encode(body, 'base64')) ORDER BY id)::text FROM taken`
)

// batchRow is an event as those statements read and return it.
type batchRow struct {
	ID        string `json:"id"`
	Aggregate string `json:"aggregate"`
	Markers   string `json:"markers"`
	Subject   string `json:"subject,omitzero"`
	Headers   string `json:"headers,omitzero"`
	Body      []byte `json:"body,omitzero"`
}

// applyBatch applies events of a lane, and of others that are ready, together. If it comes upon a parked lane, it returns that. The caller
// must hand that lane back with queue.released. After an error no event is marked as finished, and the next session skips those that were
// committed.
func (s *session) applyBatch(starting, handling context.Context, l *lane) (parked *lane, err error) {
	events, taken, parked := s.gather(l)
	slices.SortFunc(events, func(a, b *Event) int { return cmp.Compare(a.seq, b.seq) })
	var together []*Event
	seen := make(map[string]bool, len(events))
	for _, e := range events {
		switch {
		case seen[e.key]:
			s.stats.duplicates.Add(1)
		case e.Marker != "": // its barrier keeps all other events of the table out of the lanes
			if err := s.settleAll(starting, handling, []*Event{e}); err != nil {
				return nil, err
			}
		default:
			together = append(together, e)
		}
		seen[e.key] = true
	}
	if err := s.settleAll(starting, handling, together); err != nil {
		return nil, err
	}
	for l, n := range taken {
		s.queue.finishFirst(l, n)
	}
	return parked, nil
}

// gather returns the events of a batch, and how many are from each lane. The events stay in their lanes, which the caller must hand back
// with finishFirst. A parked lane ends the batch, and is returned. The batch is empty if queue.hold has taken back every lane.
func (s *session) gather(l *lane) (events []*Event, taken map[*lane]int, parked *lane) {
	taken = map[*lane]int{}
	for bytes := 0; l != nil && !l.parked; l = s.queue.another() {
		first := s.queue.peek(l, s.cfg.BatchSize-len(events))
		if !s.blocksReading(first[0]) && s.queue.hold(l) {
			continue
		}
		for _, e := range first {
			events = append(events, e)
			bytes += e.size
			taken[l]++
			if len(events) == s.cfg.BatchSize || bytes >= batchBytes {
				return events, taken, nil
			}
		}
	}
	return events, taken, l
}

// settleAll returns nil once all events are applied or parked. Only an event that fails alone is parked as failed.
func (s *session) settleAll(starting, handling context.Context, events []*Event) error {
	switch {
	case len(events) == 0:
		return nil
	case ended(starting):
		return starting.Err()
	case len(events) == 1:
		return s.settle(handling, events[0], s.apply(handling, events[0]))
	}
	var parts [][]*Event
	attempt := func() (err error) {
		parts, err = s.applyAll(handling, events)
		return err
	}
	if err := s.repeat(handling, events[0], attempt(), attempt); err != nil {
		return err
	}
	for _, part := range parts {
		if err := s.settleAll(starting, handling, part); err != nil {
			return err
		}
	}
	return nil
}

// applyAll tries to apply events in one transaction. It returns the smaller batches that are left to do, in their order. A failure of the
// handler or the commit is no error here: it splits the batch. Events that cannot be claimed, or that block reading, go to parkAll, and the
// others are returned untried.
func (s *session) applyAll(ctx context.Context, events []*Event) (parts [][]*Event, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	if s.blocksReading(events[0]) {
		return s.parkAll(ctx, events, func(e *Event) bool { return e.aggregate == events[0].aggregate })
	}
	rows := make([]batchRow, len(events))
	for i, e := range events {
		rows[i] = batchRow{ID: e.key, Aggregate: e.aggregate, Markers: e.markers}
	}
	var refused map[string]bool
	tx, err := s.store.begin(ctx, []any{fromJSON{&refused}, new(string)}, claimAllSQL, s.cfg.Name, s.lease.holder, toJSON(rows), s.idleTimeout())
	if err != nil {
		return nil, err
	}
	if len(refused) > 0 {
		// The others are claimed again: the statement may have waited for an instance that parked an event, and not have seen that row.
		_ = tx.rollback(ctx) // a lost connection rolls back too
		return s.parkAll(ctx, events, func(e *Event) bool { return refused[e.key] })
	}
	if err := s.handle(ctx, tx, events, tx.commit); err != nil {
		size := (len(events) + 1) / 2
		if errors.Is(ctx.Err(), context.DeadlineExceeded) { // each halving might take as long
			size = 1
		}
		s.log.Warn("batch failed; trying its parts", "event", events[0].ID, "events", len(events), "error", err)
		parts = slices.Collect(slices.Chunk(events, size))
	}
	return parts, nil
}

// parkAll stores the chosen events to wait, unless they were claimed before. It returns the others as one batch. That batch may be empty.
// The chosen events must have distinct keys. If the lease is lost, the error is errTakenOver.
func (s *session) parkAll(ctx context.Context, events []*Event, chosen func(*Event) bool) ([][]*Event, error) {
	var rows []batchRow
	var others []*Event
	for _, e := range events {
		if !chosen(e) {
			others = append(others, e)
			continue
		}
		subject, headers, err := s.envelope(ctx, e)
		if err != nil {
			return nil, err
		}
		rows = append(rows, batchRow{ID: e.key, Aggregate: e.aggregate, Subject: subject, Headers: headers, Body: e.Data})
	}
	var active, parked int
	err := query(ctx, s.store, []any{&active, &parked}, parkAllSQL, s.cfg.Name, s.lease.holder, toJSON(rows))
	if err != nil {
		return nil, err
	}
	if active == 0 {
		return nil, errTakenOver
	}
	s.stats.duplicates.Add(uint64(len(rows) - parked))
	return [][]*Event{others}, nil
}

// takeMore returns first, which tx has taken from a parked lane, with events that wait behind it. An error ends tx.
func takeMore(ctx context.Context, tx transaction, consumer string, l *lane, first *Event) ([]*Event, error) {
	var rows []batchRow
	if err := tx.row(ctx, []any{fromJSON{&rows}}, takeMoreSQL, consumer, l.aggregate, first.markers, l.extra, batchBytes-first.size); err != nil {
		_ = tx.rollback(ctx) // err is the cause
		return nil, err
	}
	events := []*Event{first}
	for _, row := range rows {
		row.Aggregate = l.aggregate
		events = append(events, parkedEvent(row))
	}
	return events, nil
}
