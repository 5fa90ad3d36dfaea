package slot

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	pollFree    = time.Second
	firstPause  = 50 * time.Millisecond
	longestWait = 3 * time.Second
)

// Holder is the session that holds a slot.
type Holder struct {
	PID         int
	Application string
	// Address is "" for a local socket, or if the role may not see it.
	Address string
	// Since is the start of the session, or zero if the role may not see it.
	Since time.Time
}

// WaitFree returns when no session holds the slot. It checks about once a second, and reconnects if the
// connection is lost. It calls onHolder, which may be nil, for each new holder. If the slot does not exist, the
// error is a *MissingSlotError. Another session may take the slot before the caller does: only Start decides.
func WaitFree(ctx context.Context, c Config, onHolder func(Holder)) error {
	var (
		conn  *pgx.Conn
		last  Holder
		pause backoff
	)
	defer func() {
		if conn != nil {
			pgsession.Close(conn)
		}
	}()

	for {
		holder, fresh, err := askHolder(ctx, c, conn)
		conn = fresh
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil && holder.PID == 0:
			return nil
		case err == nil:
			pause.reset()
			if holder != last && onHolder != nil {
				onHolder(holder)
			}
			last = holder
			err = sleep(ctx, jitter(pollFree))
		case Transient(err):
			err = pause.sleep(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// askHolder reads the slot's holder over conn, or over a new connection if conn is nil or closed.
// The Holder of a free slot is zero. It returns the connection for the next call also with an error, nil if it could not connect. The
// caller closes it.
func askHolder(ctx context.Context, c Config, conn *pgx.Conn) (Holder, *pgx.Conn, error) {
	if conn == nil || conn.IsClosed() {
		var err error
		if conn, err = ConnectSQL(ctx, c, "standby"); err != nil {
			return Holder{}, nil, err
		}
	}
	const query = `
		SELECT coalesce(s.active_pid, 0), coalesce(a.application_name, ''), coalesce(host(a.client_addr), ''), a.backend_start
		FROM pg_replication_slots s LEFT JOIN pg_stat_activity a ON a.pid = s.active_pid WHERE s.slot_name = $1`
	var (
		h     Holder
		since *time.Time
	)
	err := conn.QueryRow(ctx, query, c.Slot).Scan(&h.PID, &h.Application, &h.Address, &since)
	if errors.Is(err, pgx.ErrNoRows) {
		return h, conn, &MissingSlotError{Slot: c.Slot}
	}
	if err != nil {
		return h, conn, fmt.Errorf("read holder of slot %s: %w", c.Slot, classify(err, c))
	}
	if since != nil {
		h.Since = *since
	}
	return h, conn, nil
}

// backoff is the pause between attempts. It doubles from 50 ms to 3 s, with jitter.
type backoff struct{ last time.Duration }

func (b *backoff) reset() { b.last = 0 }

func (b *backoff) sleep(ctx context.Context) error {
	b.last = retry.Backoff{First: firstPause, Max: longestWait}.Next(b.last)
	return sleep(ctx, jitter(b.last))
}

// jitter returns a random duration between 75 and 125 % of d.
func jitter(d time.Duration) time.Duration { return retry.Jitter(d, 75, 125) }

// sleep waits for d. If ctx ends first, it returns the cause.
func sleep(ctx context.Context, d time.Duration) error {
	if retry.Sleep(ctx, d) != nil {
		return context.Cause(ctx)
	}
	return nil
}
