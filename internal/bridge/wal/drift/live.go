package drift

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/slot"
)

// standbys is what the checks have read of synchronous_standby_names.
type standbys struct {
	// none means that the setting was empty. No commit before lsn was waiting then.
	none bool
	lsn  decoder.LSN
	// at is when the last check ended, even if it failed.
	at time.Time
	// replaced is closed when the next check has ended.
	replaced chan struct{}
}

const (
	// standbysLast is how long an empty setting is relied on. It exceeds the time between two checks of a busy source.
	standbysLast = watchEvery * 3 / 2
	// standbysPatience is how long a row waits for a check that reads the setting again.
	standbysPatience = time.Second
)

// noteStandbys records the setting that a check has read. now is nil if it has failed. The caller holds the lock.
func (m *Monitor) noteStandbys(now *slot.Catalog) {
	last := m.standbys.Load()
	next := &standbys{none: last.none, lsn: last.lsn, at: time.Now(), replaced: make(chan struct{})}
	if now != nil {
		next.none = now.SynchronousNames == ""
		next.lsn = now.LSN
	}
	m.standbys.Store(next)
	close(last.replaced)
}

// MayWait reports whether the commits up to an LSN may be waiting for a synchronous standby. It sends no statement of its own. An idle
// server is not checked, so the setting may have changed since. MayWait then makes Watch run the check that is due at once, and waits for
// it. If that fails or hangs, the last known setting counts. One goroutine at a time may call it.
func (m *Monitor) MayWait(ctx context.Context, commit decoder.LSN) bool {
	known := m.standbys.Load()
	isCurrent := commit < known.lsn || time.Since(known.at) < standbysLast
	if !known.none || isCurrent || known == m.awaitedInVain {
		return !known.none
	}
	select {
	case m.hurry <- struct{}{}:
	default:
	}
	select {
	case <-known.replaced:
	case <-time.After(standbysPatience):
		m.awaitedInVain = known
	case <-ctx.Done():
		return true
	}
	return !m.standbys.Load().none
}

var errOtherServer = errors.New("the server that answers queries is not the one that sends the slot's rows")

// Snapshot returns which transactions other sessions see now. Any role may read that. It fails unless the walsender holds the slot on the
// server that answers, because after a failover the same transaction ids stand for other transactions.
func (m *Monitor) Snapshot(ctx context.Context, walsender slot.Walsender) (*lookup.Snapshot, error) {
	const query = `SELECT pg_current_snapshot()::text FROM pg_replication_slots WHERE slot_name = $1::text AND active_pid = $2::int8`
	var text string
	err := m.ask(ctx, func(ctx context.Context, sql *pgx.Conn) error {
		return sql.QueryRow(ctx, query, m.source.Slot.Slot, int64(walsender.PID)).Scan(&text)
	})
	if errors.Is(err, pgx.ErrNoRows) {
		err = errOtherServer
	}
	if err != nil {
		return nil, fmt.Errorf("read which commits are visible: %w", err)
	}
	seen := &lookup.Snapshot{}
	return seen, seen.Parse(text)
}

// IsAttached reports whether a table is a partition of another now, at any depth.
func (m *Monitor) IsAttached(ctx context.Context, table, part uint32) (attached bool, err error) {
	const query = `WITH RECURSIVE up(oid) AS (SELECT $2::oid UNION SELECT inhparent FROM pg_inherits, up WHERE inhrelid = up.oid)
		SELECT EXISTS (SELECT FROM up WHERE oid = $1::oid)`
	err = m.ask(ctx, func(ctx context.Context, sql *pgx.Conn) error {
		return sql.QueryRow(ctx, query, table, part).Scan(&attached)
	})
	return attached, err
}

// askPatience is how long a row waits for the shared connection. A comparison of a backlog keeps that much longer.
const askPatience = 50 * time.Millisecond

// ask runs a query on which rows wait. It uses the shared connection, or else that of the checks, between two of them.
func (m *Monitor) ask(ctx context.Context, query func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if shared := m.source.Shared; shared != nil {
		sql, err := shared.BorrowWithin(ctx, askPatience)
		if err != nil {
			return err
		}
		defer shared.Return(sql)
		return query(ctx, sql)
	}

	if err := m.acquire(ctx); err != nil {
		return err
	}
	defer m.release()
	sql, err := m.sql.Conn(ctx)
	if err != nil {
		return err
	}
	return query(ctx, sql)
}
