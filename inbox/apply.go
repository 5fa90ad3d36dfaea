package inbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// claimSQL claims an event for its transaction. It returns no row if the event was claimed before, has to wait behind parked
	// ones, or is no longer for this instance. If another open transaction has claimed it, the statement waits for the outcome.
	// The server ends the transaction of an instance that is frozen, so that this takes no longer than a slow handler.
	claimSQL = `INSERT INTO tidegate_inbox.processed (consumer, msg_id) SELECT consumer, $3 FROM tidegate_inbox.active
		WHERE consumer = $1 AND holder = $2::uuid AND server = pg_postmaster_start_time()
			AND NOT EXISTS (SELECT FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate IN ($4, $6))
			AND ($4 <> $6 OR NOT EXISTS (SELECT FROM tidegate_inbox.parked WHERE consumer = $1 AND ` + markersSQL + ` = $6))
			AND set_config('idle_in_transaction_session_timeout', $5, true) IS NOT NULL
		ON CONFLICT DO NOTHING RETURNING 1`

	versionSQL = `INSERT INTO tidegate_inbox.version AS v (consumer, aggregate, version) VALUES ($1, $2, $3)
		ON CONFLICT (consumer, aggregate) DO UPDATE SET version = excluded.version WHERE v.version <= excluded.version RETURNING version`

	// parkSQL claims an event too, so it does nothing if the event was applied after all.
	parkSQL = `WITH active AS (SELECT consumer FROM tidegate_inbox.active
			WHERE consumer = $1 AND holder = $2::uuid AND server = pg_postmaster_start_time()),
		claimed AS (INSERT INTO tidegate_inbox.processed (consumer, msg_id) SELECT consumer, $3 FROM active ON CONFLICT DO NOTHING RETURNING 1),
		parked AS (INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, body, attempts, error, retry_at)
			SELECT $1, $4, $3, $5, $6::text::jsonb, $7, $8, $9, now() + $10::float8 * interval '1 ms' FROM claimed RETURNING 1)
	SELECT (SELECT count(*) FROM active), (SELECT count(*) FROM parked)`

	// takeSQL removes the first parked event of an aggregate if it is due and markers allow it. A rollback brings it back.
	takeSQL = `DELETE FROM tidegate_inbox.parked AS p WHERE consumer = $1 AND aggregate = $2 AND retry_at <= now()
			AND id = (SELECT min(id) FROM tidegate_inbox.parked WHERE consumer = $1 AND aggregate = $2)
			AND NOT EXISTS (SELECT FROM (SELECT aggregate, id FROM tidegate_inbox.parked WHERE consumer = $1) AS m
				WHERE m.aggregate = ` + markersSQL + ` AND m.id < p.id OFFSET 0) -- OFFSET: use the index, not a join
			AND (right($2, 5) <> '/$all' OR NOT EXISTS (SELECT FROM tidegate_inbox.parked WHERE consumer = $1 AND id < p.id AND ` + markersSQL + ` = $2))
			AND EXISTS (SELECT FROM tidegate_inbox.active WHERE consumer = $1 AND holder = $3::uuid AND server = pg_postmaster_start_time())
			AND set_config('idle_in_transaction_session_timeout', $4, true) IS NOT NULL
		RETURNING id, msg_id, subject, headers::text, body, attempts`

	failedSQL = `UPDATE tidegate_inbox.parked SET attempts = $4, error = $5, retry_at = now() + $6::float8 * interval '1 ms'
		WHERE consumer = $1 AND aggregate = $2 AND id = $3 RETURNING id`
)

// failure is an error of the handler, or of the commit of its work. All other errors are the consumer's own.
type failure struct {
	err       error
	transient bool // a deadlock, a serialization failure or a lost connection: worth another attempt at once
}

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

// work handles lanes until starting ends. The event that it has begun by then is finished.
func (s *session) work(starting, handling context.Context) error {
	for {
		select {
		case l := <-s.queue.ready:
			if ended(starting) {
				return nil
			}
			if l.stored {
				s.queue.released(l, s.release(handling, l.aggregate))
			} else if err := s.settle(handling, s.queue.first(l)); err != nil {
				return err
			} else {
				s.queue.finish(l)
			}
		case <-starting.Done():
			return nil
		}
	}
}

// settle returns nil once an event is applied or parked. A transaction whose outcome is unknown is simply repeated: the claim
// fails if it was committed.
func (s *session) settle(ctx context.Context, e *Event) error {
	for attempt := 1; ; attempt++ {
		err := s.apply(ctx, e)
		var failed *failure
		if errors.As(err, &failed) && (!failed.transient || attempt >= 3) {
			failed, err = nil, s.park(ctx, e, failed)
		}
		if err == nil || errors.Is(err, errTakenOver) || attempt == 10 || failed == nil && explain(err) != nil {
			return err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			s.log.Warn("event waits for PostgreSQL: check for locks, and that the pool has a free connection", "event", e.ID, "error", err)
		}
		if !wait(ctx, time.Duration(attempt*attempt)*5*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// apply handles an event, or stores it behind the parked ones of its aggregate.
func (s *session) apply(ctx context.Context, e *Event) error {
	if s.queue.blocks(e, s.cfg.Workers, s.patience) {
		return s.park(ctx, e, nil)
	}
	limited, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	var claimed int
	tx, err := s.store.begin(limited, []any{&claimed}, claimSQL, s.cfg.Name, s.lease.holder, e.key, e.aggregate, s.idleTimeout(), e.markers)
	if errors.Is(err, sql.ErrNoRows) {
		return s.park(ctx, e, nil)
	}
	if err != nil {
		return err
	}
	return s.handle(limited, tx, e)
}

// idleTimeout returns the timeout for an open transaction from which the server hears nothing.
func (s *session) idleTimeout() string { return strconv.FormatInt(s.cfg.Timeout.Milliseconds(), 10) }

// handle lets the handler apply an event in tx, and commits. An error is a failure.
func (s *session) handle(ctx context.Context, tx transaction, e *Event) error {
	stale, err := s.isStale(ctx, tx, e)
	if err == nil && !stale {
		err = s.call(ctx, tx, e)
	}
	if err == nil {
		err = tx.commit(ctx)
	}
	if err != nil {
		lost := tx.rollback(ctx) != nil
		return &failure{err, ctx.Err() == nil && (lost || strings.HasPrefix(sqlState(err), "40"))}
	}
	if stale {
		s.stats.stale.Add(1)
		return nil
	}
	s.stats.handled.Add(1)
	if !e.CommittedAt.IsZero() {
		s.stats.delay.Store(int64(time.Since(e.CommittedAt)))
	}
	return nil
}

// isStale reports whether a later version of the event's aggregate was applied. Otherwise it remembers the event's version.
func (s *session) isStale(ctx context.Context, tx transaction, e *Event) (bool, error) {
	if !s.cfg.DiscardStale || e.Version == 0 {
		return false, nil
	}
	var version int64
	err := tx.row(ctx, []any{&version}, versionSQL, s.cfg.Name, e.aggregate, e.Version)
	if errors.Is(err, sql.ErrNoRows) {
		return true, nil
	}
	return false, err
}

// call calls the handler. A panic is a failure like any other: it must not end the application, again after each restart.
func (s *session) call(ctx context.Context, tx transaction, e *Event) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			s.log.Error("handler panicked", "event", e.ID, "panic", reason, "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", reason)
		}
	}()
	// A handler cannot be left behind: it owns its connection, and each further attempt would take another one from the application.
	defer s.reportStall(func() {
		s.log.Error("handler ignores its context and runs beyond Config.Timeout: its worker and later events wait until it returns or the process is restarted",
			"event", e.ID, "aggregate", e.aggregate, "timeout", s.cfg.Timeout.String())
	})()
	return tx.handle(ctx, e)
}

// park stores an event that has failed. Without a failure it is applied as soon as nothing of its aggregate is before it. If the
// event was claimed before, nothing is left to do.
func (s *session) park(ctx context.Context, e *Event, failed *failure) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	headers, err := e.headers()
	if err != nil {
		return err
	}
	var attempts int
	var reason, pause any = nil, 0.0
	if failed != nil {
		attempts, reason, pause = 1, errorText(failed), s.next(1)
	}
	var active, parked int
	err = query(ctx, s.store, []any{&active, &parked}, parkSQL,
		s.cfg.Name, s.lease.holder, e.key, e.aggregate, e.Subject, headers, e.Data, attempts, reason, pause)
	switch {
	case err != nil:
		return err
	case active == 0:
		return errTakenOver
	case parked == 0:
		s.stats.duplicates.Add(1)
	case failed != nil:
		s.failed(e, attempts, pause, failed)
	}
	return nil
}

// next returns how many milliseconds to wait after an attempt has failed, or nil if an operator has to act.
func (s *session) next(attempts int) any {
	if attempts >= s.cfg.Attempts {
		return nil
	}
	pause := s.pause
	for ; attempts > 1 && pause < time.Hour; attempts-- {
		pause *= 4
	}
	return float64(min(pause, time.Hour).Milliseconds())
}

func (s *session) failed(e *Event, attempts int, pause any, err error) {
	s.stats.failures.Add(1)
	log := s.log.With("event", e.ID, "aggregate", e.aggregate, "attempts", attempts, "error", err)
	if ms, again := pause.(float64); again {
		log.Warn("event failed; later events of its aggregate wait", "retry_in", (time.Duration(ms) * time.Millisecond).String())
	} else {
		log.Error("event failed too often; later events of its aggregate wait until it is retried or discarded")
	}
}

// errorText returns an error as text that PostgreSQL accepts.
func errorText(err error) string {
	text := err.Error()
	text = text[:min(len(text), 4000)]
	return strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", "?"), "?")
}

// release applies the first parked event of an aggregate, if it is due. It reports whether the next one may follow.
func (s *session) release(ctx context.Context, aggregate string) (more bool) {
	limited, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	var id int64
	var attempts int
	var key, subject, headers string
	var body []byte
	tx, err := s.store.begin(limited, []any{&id, &key, &subject, &headers, &body, &attempts},
		takeSQL, s.cfg.Name, aggregate, s.lease.holder, s.idleTimeout())
	if errors.Is(err, sql.ErrNoRows) {
		return false
	}
	var failed *failure
	if err == nil {
		var header nats.Header
		_ = json.Unmarshal([]byte(headers), &header) // park has written it
		e := newEvent(subject, header, body, key)
		if err = s.handle(limited, tx, e); errors.As(err, &failed) {
			attempts++
			pause := s.next(attempts)
			ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
			defer cancel()
			err = query(ctx, s.store, []any{&id}, failedSQL, s.cfg.Name, aggregate, id, attempts, errorText(failed), pause)
			if err == nil {
				s.failed(e, attempts, pause, failed)
			}
		}
	}
	if err != nil { // the row is still there, and the next look at the table finds it
		s.log.Warn("release parked events", "aggregate", aggregate, "error", err)
	}
	return err == nil && failed == nil
}
