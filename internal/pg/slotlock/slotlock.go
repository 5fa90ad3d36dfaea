// Package slotlock is the start lock of a slot. It lets one process at a time create or replace the slot, or rewrite its checkpoint.
//
// PostgreSQL releases a new slot until replication starts, so the slot cannot protect its own start. The start lock is a session advisory
// lock on the replication connection that will stream, and ends with that connection.
//
// A function that the lock protects takes it as an argument. A caller that goes on without the lock passes None, and a poller's restart
// passes the result of After.
package slotlock

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// class is the first key of the advisory lock. The second is the hash of the slot's name. All releases must use the same keys.
const class = "hashtext('tidegate start')"

const (
	// pingEvery is the interval at which a holder shows that it is alive.
	pingEvery = 5 * time.Second
	// answerTimeout is how long the server may take for a statement on the locked connection.
	answerTimeout = 10 * time.Second
	// silenceLimit is the timeout in expire. A holder that only pings waits that long too, because the server may still keep its lock.
	silenceLimit = 45 * time.Second
)

// expire has the server end the session of a silent holder. The timeout does not apply to a session that streams. PostgreSQL 13 lacks it,
// and its keepalives notice only a holder that has vanished.
const expire = `SELECT CASE WHEN current_setting('server_version_num')::int >= 140000
	THEN set_config('idle_session_timeout', '45s', false)
	ELSE set_config('tcp_keepalives_idle', '30', false) || set_config('tcp_keepalives_interval', '10', false) || set_config('tcp_keepalives_count', '3', false)
	END`

// BackendStart is the SQL for the start of a session in microseconds, given its row a of pg_stat_activity. It is 0 if the role may not see it.
const BackendStart = `coalesce((extract(epoch FROM a.backend_start) * 1000000)::bigint, 0)`

// ErrLost means that the locked connection has ended, so another process may have the lock.
var ErrLost = errors.New("the connection that holds the start lock was lost")

// None stands for the lock where a process has none: it holds the slot, it polls, or its write does not need the lock. Check then
// succeeds without a round trip, and Borrow opens a new connection.
var None = new(Lock)

// After is None for a poller whose start must not write before some check has passed. Check calls wait, which returns that check's result.
func After(wait func() error) *Lock { return &Lock{wait: wait} }

// Lock is one attempt to take the start lock, and the connection for it. The caller calls Release. A nil Lock is invalid: see None.
type Lock struct {
	slot string
	// wait is set only by After.
	wait func() error
	// stopPings ends keepAlive.
	stopPings context.CancelFunc

	// pid and since identify the walsender, once Try has read them.
	pid   int
	since int64

	// turn is full while a goroutine uses the fields below. It is nil for None and After.
	turn chan struct{}
	// pg is nil until the first call of Borrow.
	pg *pgconn.PgConn
	// handedOver is set once a stream owns pg.
	handedOver bool
}

// New returns a lock that has no connection yet. It keeps the first one that Borrow opens.
func New(slot string) *Lock {
	pinging, stop := context.WithCancel(context.Background())
	l := &Lock{slot: slot, stopPings: stop, turn: make(chan struct{}, 1)}
	go l.keepAlive(pinging)
	return l
}

// Try takes the lock if it is free. The lock must have its connection. Even after a refusal, that connection stays usable.
func (l *Lock) Try(ctx context.Context) (taken bool, err error) {
	// This comes first, so that a process can end its own walsender if the answer to the second statement is lost.
	row, err := l.query(ctx, answerTimeout, expire+", a.pid, "+BackendStart+" FROM pg_stat_activity a WHERE a.pid = pg_backend_pid()")
	if err != nil {
		return false, err
	}
	l.pid, _ = strconv.Atoi(string(row[1]))
	l.since, _ = strconv.ParseInt(string(row[2]), 10, 64)

	row, err = l.query(ctx, answerTimeout, "SELECT pg_try_advisory_lock("+class+", hashtext("+pgquote.Literal(l.slot)+"))")
	return err == nil && string(row[0]) == "t", err
}

// Walsender returns the pid and the BackendStart of the lock's session. They are 0 if Try has not reached the server.
func (l *Lock) Walsender() (pid int, since int64) { return l.pid, l.since }

// keepAlive pings until ctx ends. So a holder keeps the lock during a long scan on another connection.
func (l *Lock) keepAlive(ctx context.Context) {
	for retry.Sleep(ctx, pingEvery) == nil {
		_ = l.ping(ctx, silenceLimit) // the next Check reports a loss
	}
}

// Check returns ErrLost if the lock's session has ended. Call it before each write that the lock protects. It returns nil for None, and
// after a stream has taken the connection: from then on, the slot protects the writes.
func (l *Lock) Check(ctx context.Context) error {
	if l.wait != nil {
		return l.wait()
	}
	return l.ping(ctx, answerTimeout)
}

func (l *Lock) ping(ctx context.Context, timeout time.Duration) error {
	_, err := l.query(ctx, timeout, "SELECT 1")
	if errors.Is(err, errNoConn) {
		return nil
	}
	return err
}

// DropSlot drops the slot if it is still confirmed up to the given LSN, and reports whether it has. A process that has lost the lock drops
// nothing, because the statement runs on the locked connection. The LSN protects the slot of a process that ignores the lock.
func (l *Lock) DropSlot(ctx context.Context, confirmed decoder.LSN) (dropped bool, err error) {
	row, err := l.query(ctx, answerTimeout, DropSQL(l.slot, confirmed))
	if err != nil {
		return false, fmt.Errorf("drop slot %s: %w", l.slot, err)
	}
	return string(row[0]) != "0", nil
}

// DropSQL returns the statement of DropSlot, whose result is the number of dropped slots.
func DropSQL(slot string, confirmed decoder.LSN) string {
	const drop = `SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots
		WHERE slot_name = %s AND coalesce(confirmed_flush_lsn, '0/0') = '%s'`
	return fmt.Sprintf(drop, pgquote.Literal(slot), confirmed)
}

// Release closes the connection, unless a stream has taken it. It may be called more than once, and does nothing for None.
func (l *Lock) Release() {
	if l.turn == nil {
		return
	}
	l.stopPings()
	l.turn <- struct{}{}
	defer l.endTurn()
	if l.pg != nil && !l.handedOver {
		pgsession.Close(l.pg)
	}
}
