package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime/debug"
	"strconv"
	"strings"
	"time"
)

const (
	// claimSQL claims an event for its transaction. It returns no row if the event was claimed before, has to wait behind parked
	// ones, or is no longer for this instance. If another open transaction has claimed it, the statement waits for the outcome.
	// The server ends the transaction of an instance that is frozen, so that this takes no longer than a slow handler.
	//
	// $3 is the event's id, $4 its aggregate, and $6 the aggregate of its table's markers, which ends with /$all. So $4 = $6 for a marker.
	// An event waits for its own aggregate and for markers. A marker waits for all parked events of its table.
	claimSQL = `INSERT INTO tidegate_inbox.processed (consumer, msg_id) SELECT consumer, $3 FROM tidegate_inbox.active
		WHERE consumer = $1 AND holder = $2::uuid AND server = pg_postmaster_start_time()
			AND NOT EXISTS (SELECT FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate IN ($4, $6))
			AND ($4 <> $6 OR NOT EXISTS (SELECT FROM tidegate_inbox.parked WHERE consumer = $1 AND ` + markersSQL + ` = $6))
			AND set_config('idle_in_transaction_session_timeout', $5, true) IS NOT NULL
		ON CONFLICT DO NOTHING RETURNING 1`

	// versionSQL raises the versions of aggregates, and returns those that they had. It has not seen a version that another
	// transaction was writing; that one counts if it is the higher.
	versionSQL = `WITH raised AS (INSERT INTO tidegate_inbox.version AS v (consumer, aggregate, version)
			SELECT $1, key, value::bigint FROM jsonb_each_text($2::text::jsonb)
			ON CONFLICT (consumer, aggregate) DO UPDATE SET version = greatest(v.version, excluded.version) RETURNING aggregate, version)
		SELECT json_strip_nulls(json_object_agg(aggregate, CASE WHEN version > ((SELECT $2::text::jsonb) ->> aggregate)::bigint THEN version
			ELSE (SELECT version FROM tidegate_inbox.version WHERE consumer = $1 AND aggregate = raised.aggregate) END))::text FROM raised`

	// restartSQL lowers the versions that versionSQL has raised to those of the events that were applied last.
	restartSQL = `WITH lowered AS (UPDATE tidegate_inbox.version SET version = value::bigint FROM jsonb_each_text($2::text::jsonb)
			WHERE consumer = $1 AND aggregate = key AND version <> value::bigint RETURNING 1)
		SELECT count(*) FROM lowered`

	// parkSQL claims an event too, so it does nothing if the event was applied after all.
	parkSQL = `WITH active AS (SELECT consumer FROM tidegate_inbox.active
			WHERE consumer = $1 AND holder = $2::uuid AND server = pg_postmaster_start_time()),
		claimed AS (INSERT INTO tidegate_inbox.processed (consumer, msg_id) SELECT consumer, $3 FROM active ON CONFLICT DO NOTHING RETURNING 1),
		parked AS (INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, body, attempts, error, retry_at)
			SELECT $1, $4, $3, $5, $6::text::jsonb, $7, $8, $9, now() + $10::float8 * interval '1 ms' FROM claimed RETURNING 1)
	SELECT (SELECT count(*) FROM active), (SELECT count(*) FROM parked) WHERE ` + limitIdleSQL

	// releasableSQL selects the first parked event of the aggregate $2 if it is due, markers allow it, and $3 has the lease.
	releasableSQL = `consumer = $1 AND aggregate = $2 AND retry_at <= now()
			AND id = (SELECT min(id) FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate = $2)
			AND NOT EXISTS (SELECT FROM (SELECT aggregate, id FROM tidegate_inbox.parked WHERE consumer = $1) AS m
				WHERE m.aggregate = ` + markersSQL + ` AND m.id < p.id OFFSET 0) -- OFFSET: use the index, not a join
			AND (right($2, 5) <> '/$all' OR NOT EXISTS (SELECT FROM tidegate_inbox.parked WHERE consumer = $1 AND id < p.id AND ` + markersSQL + ` = $2))
			AND EXISTS (SELECT FROM tidegate_inbox.active WHERE consumer = $1 AND holder = $3::uuid AND server = pg_postmaster_start_time())`

	// takeSQL removes that event. A rollback brings it back.
	takeSQL = `DELETE FROM tidegate_inbox.parked AS p WHERE ` + releasableSQL + `
			AND set_config('idle_in_transaction_session_timeout', $4, true) IS NOT NULL
		RETURNING id, msg_id, subject, headers::text, body, attempts`

	failedSQL = `UPDATE tidegate_inbox.parked SET attempts = $4, error = $5, retry_at = now() + $6::float8 * interval '1 ms'
		WHERE consumer = $1 AND aggregate = $2 AND id = $3 AND ` + limitIdleSQL + ` RETURNING id`
)

// work handles lanes until starting ends. The event that it has begun by then is finished.
func (s *session) work(starting, handling context.Context) error {
	for {
		select {
		case l := <-s.queue.ready:
			if ended(starting) {
				return nil
			}
			if err := s.workOnLane(starting, handling, l); err != nil {
				return err
			}
		case <-starting.Done():
			return nil
		}
	}
}

// workOnLane applies events of a lane, and of others that are ready, until it meets a parked lane. It then makes one attempt to release
// that. After an error or the end of starting, lanes may not be handed back: the session ends, and its queue with it.
func (s *session) workOnLane(starting, handling context.Context, l *lane) (err error) {
	switch {
	case l.parked:
	case s.store.batches():
		l, err = s.applyBatch(starting, handling, l)
	default:
		l, err = s.applySeries(starting, handling, l)
	}
	if l != nil && err == nil && !ended(starting) {
		s.queue.released(l, s.release(handling, l))
	}
	return err
}

// settle returns nil once an event is applied or parked. err is the result of the first attempt. A transaction whose outcome is
// unknown is simply repeated: the claim fails if it was committed.
func (s *session) settle(ctx context.Context, e *Event, err error) error {
	return s.repeat(ctx, e, err, func() error { return s.apply(ctx, e) })
}

// repeat calls again for as long as that may help against err. A final failure parks e. err is the result of the first attempt, and may be
// nil. It returns nil once an attempt has succeeded or e is parked. Otherwise it returns the error at which worthRepeating stops, or that
// of ctx. If parking fails, the next attempt handles e anew.
func (s *session) repeat(ctx context.Context, e *Event, err error, again func() error) error {
	for attempt := 1; ; attempt++ {
		var failed *failure
		if errors.As(err, &failed) && failed.isFinal(attempt) {
			err = s.park(ctx, e, failed)
			failed = nil
		}
		if !worthRepeating(err, failed != nil, attempt) {
			return err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			s.log.Warn("event waits for PostgreSQL: check for locks, and that the pool has a free connection", "event", e.ID, "error", err)
		}
		if !wait(ctx, time.Duration(attempt*attempt)*5*time.Millisecond) {
			return ctx.Err()
		}
		err = again()
	}
}

// worthRepeating reports whether another attempt follows one that ended with err. ofHandler means that err is a transient failure.
func worthRepeating(err error, ofHandler bool, attempt int) bool {
	const lastAttempt = 10
	if err == nil || errors.Is(err, errTakenOver) || attempt == lastAttempt {
		return false
	}
	if errors.Is(err, errReadOnly) { // the second attempt had a new connection
		return attempt == 1
	}
	// Only the consumer's own errors can need an operator. The handler's end with a parked event.
	return ofHandler || explain(err) == nil
}

// apply handles an event, or stores it behind the parked ones of its aggregate.
func (s *session) apply(ctx context.Context, e *Event) error {
	limited, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	tx, err := s.claim(limited, e)
	if tx == nil {
		return err
	}
	return s.handle(limited, tx, []*Event{e}, tx.commit)
}

// claim begins the transaction of an event, which the caller must end. Without a transaction and an error, the event is finished: it was
// applied before, or is now stored to wait. If the lease is lost, the error is errTakenOver.
func (s *session) claim(ctx context.Context, e *Event) (transaction, error) {
	if s.blocksReading(e) {
		return nil, s.park(ctx, e, nil)
	}
	tx, err := s.store.begin(ctx, []any{new(int)}, claimSQL, s.claimArgs(e)...)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, s.park(ctx, e, nil)
	}
	return tx, err
}

func (s *session) claimArgs(e *Event) []any {
	return []any{s.cfg.Name, s.lease.holder, e.key, e.aggregate, s.idleTimeout(), e.markers}
}

// blocksReading reports whether e has to leave memory, so that other aggregates can be read.
func (s *session) blocksReading(e *Event) bool {
	return s.queue.blocks(e, s.cfg.Workers, s.maxBlocking)
}

// idleTimeout returns the timeout for an open transaction from which the server hears nothing.
func (s *session) idleTimeout() string { return strconv.FormatInt(s.cfg.Timeout.Milliseconds(), 10) }

// handle lets the handler apply events in tx, and then calls commit, which may also chain a new transaction. After an error it rolls tx
// back, and returns a *failure. A failed commit may have succeeded, so it is transient: the next claim finds out. Nothing is transient once
// ctx has ended, so a handler that timed out is not repeated at once.
func (s *session) handle(ctx context.Context, tx transaction, events []*Event, commit func(context.Context) error) error {
	fresh, err := withoutStale(ctx, tx, s.cfg, events)
	if err == nil && len(fresh) > 0 {
		err = s.call(ctx, tx, fresh)
	}
	committing := err == nil
	if committing {
		err = commit(ctx)
	}
	if err != nil {
		connectionLost := tx.rollback(ctx) != nil
		if ended(ctx) {
			return &failure{err: err}
		}
		// Class 40 holds deadlocks and serialization failures.
		transient := connectionLost || committing || strings.HasPrefix(sqlState(err), "40")
		return &failure{err: err, transient: transient}
	}
	s.stats.stale.Add(uint64(len(events) - len(fresh)))
	s.stats.countHandled(fresh...)
	return nil
}

func (s *stats) countHandled(events ...*Event) {
	s.handled.Add(uint64(len(events)))
	if n := len(events); n > 0 && !events[n-1].CommittedAt.IsZero() {
		s.delay.Store(int64(time.Since(events[n-1].CommittedAt)))
	}
}

// withoutStale returns the events without those that follow a later version of their aggregate, and remembers the versions. It writes them
// in tx, so a rollback undoes that. An event without a version, or with the same one, is never stale.
func withoutStale(ctx context.Context, tx transaction, cfg Config, events []*Event) ([]*Event, error) {
	if !cfg.DiscardStale {
		return events, nil
	}

	var fresh []*Event
	highest := map[string]int64{}
	for _, e := range events {
		if version, known := highest[e.aggregate]; e.Version != 0 && (!known || e.Version > version) {
			highest[e.aggregate] = e.Version
		}
	}
	if len(highest) == 0 {
		return events, nil
	}

	var applied map[string]int64
	if err := tx.row(ctx, []any{fromJSON{&applied}}, versionSQL, cfg.Name, toJSON(highest)); err != nil {
		return nil, err
	}
	for _, e := range events {
		if e.Version != 0 {
			if version, known := applied[e.aggregate]; known && e.Version < version && mayBeStale(cfg.VersionsRestart, e) {
				continue
			}
			applied[e.aggregate] = e.Version
		}
		fresh = append(fresh, e)
	}

	if cfg.VersionsRestart {
		return fresh, tx.row(ctx, []any{new(int64)}, restartSQL, cfg.Name, toJSON(applied))
	}
	return fresh, nil
}

// mayBeStale reports whether an event with a lower version than the last one is an old event, and not the beginning of new versions.
func mayBeStale(versionsRestart bool, e *Event) bool {
	return !versionsRestart || e.Late == "repair" || e.Late == "replay"
}

// call calls the handler. A panic is a failure like any other: it must not end the application, again after each restart.
func (s *session) call(ctx context.Context, tx transaction, events []*Event) (err error) {
	e := events[0]
	defer func() {
		if reason := recover(); reason != nil {
			s.log.Error("handler panicked", "event", e.ID, "events", len(events), "type", fmt.Sprintf("%T", reason), "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", reason)
		}
	}()
	// A handler cannot be left behind: it owns its connection, and each further attempt would take another one from the application.
	defer s.reportStall(func() {
		s.log.Error("handler ignores its context and runs beyond Config.Timeout: its worker and later events wait until it returns or the process is restarted",
			"event", e.ID, "aggregate", e.aggregate, "timeout", s.cfg.Timeout.String())
	})()
	return tx.handle(ctx, events)
}

// park stores an event that has failed. Without a failure it is applied as soon as nothing of its aggregate is before it. If the
// event was claimed before, nothing is left to do.
func (s *session) park(ctx context.Context, e *Event, failed *failure) error {
	if failed == nil {
		_, err := s.parkAs(ctx, e, 0, nil, 0.0)
		return err
	}
	pause := s.retryDelay(1)
	parked, err := s.parkAs(ctx, e, 1, failed.err, pause)
	if parked {
		s.reportFailure(e, 1, pause, failed)
	}
	return err
}

// parkAs inserts the row of a parked event, and reports whether it was not claimed before. cause may be nil, and pause is a result of
// retryDelay. If the lease is lost, the error is errTakenOver. The caller must have no open transaction, because this needs a connection of
// the pool.
func (s *session) parkAs(ctx context.Context, e *Event, attempts int, cause error, pause any) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	subject, headers, err := s.envelope(ctx, e)
	if err != nil {
		return false, err
	}
	var reason any
	if cause != nil {
		if reason, err = s.errorText(ctx, cause); err != nil {
			return false, err
		}
	}

	var active, parked int
	err = query(ctx, s.store, []any{&active, &parked}, parkSQL,
		s.cfg.Name, s.lease.holder, e.key, e.aggregate, subject, headers, e.Data, attempts, reason, pause)
	switch {
	case err != nil:
		return false, err
	case active == 0:
		return false, errTakenOver
	case parked == 0:
		s.stats.duplicates.Add(1)
	}
	return parked > 0, nil
}

// retryDelay returns how many milliseconds to wait after an attempt has failed, or nil if an operator has to act.
// It is an argument for SQL: a float64, or NULL. The delays are 1 s, 4 s, 16 s and so on, up to an hour.
func (s *session) retryDelay(attempts int) any {
	if attempts >= s.cfg.Attempts {
		return nil
	}
	pause := s.pause
	for ; attempts > 1 && pause < time.Hour; attempts-- {
		pause *= 4
	}
	return float64(min(pause, time.Hour).Milliseconds())
}

// reportFailure counts and logs a failed attempt. pause is a result of retryDelay.
func (s *session) reportFailure(e *Event, attempts int, pause any, failed *failure) {
	s.stats.failures.Add(1)
	log := s.log.With("event", e.ID, "aggregate", e.aggregate, "attempts", attempts, "error", failed.Error(),
		"hint", "the whole error is in tidegate_inbox.parked, which tidegate consumers show prints")
	if ms, again := pause.(float64); again {
		log.Warn("event failed; later events of its aggregate wait", "retry_in", (time.Duration(ms) * time.Millisecond).String())
	} else {
		log.Error("event failed too often; later events of its aggregate wait until it is retried or discarded")
	}
}

// errorText returns an error as text that PostgreSQL accepts.
func (s *session) errorText(ctx context.Context, err error) (string, error) {
	text := err.Error()
	text = text[:min(len(text), 4000)]
	return s.fit(ctx, strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", "?"), "?"))
}

// release applies the first parked event of an aggregate, if it is due. It reports whether the next one may follow.
// A batch handler gets more events with it after each success, and fewer after a failure. After a failed batch it returns true too, so that
// the smaller one follows at once. Errors are only logged.
func (s *session) release(ctx context.Context, l *lane) (more bool) {
	aggregate := l.aggregate
	limited, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()

	var id int64
	var attempts int
	row := batchRow{Aggregate: aggregate}
	tx, err := s.store.begin(limited, []any{&id, &row.ID, &row.Subject, &row.Headers, &row.Body, &attempts},
		takeSQL, s.cfg.Name, aggregate, s.lease.holder, s.idleTimeout())
	if errors.Is(err, sql.ErrNoRows) {
		return false
	}

	var failed *failure
	if err == nil {
		e := parkedEvent(row)
		events := []*Event{e}
		if l.extra > 0 && attempts == 0 && e.Marker == "" {
			events, err = takeMore(limited, tx, s.cfg.Name, l, e)
		}
		if err == nil {
			err = s.handle(limited, tx, events, tx.commit)
		}

		switch {
		case err == nil && s.store.batches(): // the batches double: 1, 2, 4 events and so on
			l.extra = min(2*l.extra+1, s.cfg.BatchSize-1)
		case len(events) > 1: // it is unknown which event has failed, so half as many are tried, and no attempt is counted
			l.extra = len(events)/2 - 1
			return true
		case errors.As(err, &failed):
			attempts++
			pause := s.retryDelay(attempts)
			ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
			defer cancel()
			var reason string
			if reason, err = s.errorText(ctx, failed.err); err == nil {
				err = query(ctx, s.store, []any{&id}, failedSQL, s.cfg.Name, aggregate, id, attempts, reason, pause)
			}
			if err == nil {
				s.reportFailure(e, attempts, pause, failed)
			}
		}
	}

	if err != nil { // the row is still there, and the next look at the table finds it
		s.log.Warn("release parked events", "aggregate", aggregate, "error", err)
	}
	return err == nil && failed == nil
}
