// Package load writes outbox rows, as an application would, while tests inject faults.
package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Writer writes transactions of outbox rows over several connections. Some are rolled back, some in part to a savepoint, and one connection
// keeps its transactions open for long. A few busy aggregates get many rows at once. Each connection has its own aggregates, so for every
// aggregate the order of seq is the order of the commits. Writer survives server outages. The outcome of an interrupted transaction is
// unknown to it; the table shows whether it was committed.
type Writer struct {
	url  string
	stop context.CancelFunc
	done sync.WaitGroup
}

const (
	writers    = 3
	aggregates = 40 // per connection
	// busy is the number of aggregates that get busyRows rows in one transaction every busyPause. The bridge publishes them in batches.
	busy      = 3
	busyRows  = 100
	busyPause = 500 * time.Millisecond
)

// Write writes about rate transactions per second until End is called or the test ends.
func Write(t testing.TB, url string, rate int, seed uint64) *Writer {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	w := &Writer{url: url, stop: cancel}
	for i := range writers {
		random := rand.New(rand.NewPCG(seed, uint64(i)))
		w.done.Go(func() { w.work(ctx, time.Second*writers/time.Duration(rate), author{i, random, 0}.transaction) })
	}
	random := rand.New(rand.NewPCG(seed, writers))
	w.done.Go(func() { w.work(ctx, 200*time.Millisecond, author{writers, random, 300 * time.Millisecond}.transaction) })
	next := 0
	w.done.Go(func() {
		w.work(ctx, busyPause, func(ctx context.Context, conn *pgx.Conn) error {
			next = (next + 1) % busy
			tx, err := conn.Begin(ctx)
			if err != nil {
				return err
			}
			if _, err := tx.Exec(ctx, insertBusy, fmt.Sprintf("busy%d", next), busyRows); err != nil {
				return err
			}
			return commit(ctx, tx)
		})
	})
	t.Cleanup(w.End)
	return w
}

// End stops writing, and waits for the commits that have begun. It may be called repeatedly.
func (w *Writer) End() {
	w.stop()
	w.done.Wait()
}

func (w *Writer) work(ctx context.Context, pause time.Duration, transaction func(context.Context, *pgx.Conn) error) {
	tick := time.NewTicker(pause)
	defer tick.Stop()
	var conn *pgx.Conn
	defer func() {
		if conn != nil {
			_ = conn.Close(context.Background())
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if conn == nil || conn.IsClosed() {
			var err error
			if conn, err = pgx.Connect(ctx, w.url); err != nil {
				conn = nil
				continue
			}
		}
		if err := transaction(ctx, conn); err != nil {
			_ = conn.Close(context.Background())
		}
	}
}

// author holds the state of one connection: its aggregates, its random source, and the pause after each row.
type author struct {
	id     int
	random *rand.Rand
	pause  time.Duration
}

const insertRow = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1, 'changed', $2)"

const insertBusy = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
	SELECT 'order', $1, 'changed', jsonb_build_object('n', n) FROM generate_series(1, $2::int) AS n`

// transaction writes one to four rows. One transaction in ten is rolled back. One in five also rolls a row back to a savepoint.
func (a author) transaction(ctx context.Context, conn *pgx.Conn) error {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return err
	}
	for range 1 + a.random.IntN(3) {
		if err := a.row(ctx, tx, "kept"); err != nil {
			return err
		}
	}
	if a.random.IntN(5) == 0 {
		if err := a.rollBackToSavepoint(ctx, tx); err != nil {
			return err
		}
	}
	if a.random.IntN(10) == 0 {
		return tx.Rollback(ctx)
	}
	return commit(ctx, tx)
}

// commit waits for the outcome, even if the writer is ended meanwhile.
func commit(ctx context.Context, tx pgx.Tx) error {
	ctx, cancel := testkit.WithGrace(ctx)
	defer cancel()
	return tx.Commit(ctx)
}

// rollBackToSavepoint writes a row after a savepoint, rolls back to the savepoint, and writes another row.
func (a author) rollBackToSavepoint(ctx context.Context, tx pgx.Tx) error {
	inner, err := tx.Begin(ctx)
	if err != nil {
		return err
	}
	if err := a.row(ctx, tx, "rolled back to a savepoint"); err != nil {
		return err
	}
	if err := inner.Rollback(ctx); err != nil {
		return err
	}
	return a.row(ctx, tx, "kept")
}

func (a author) row(ctx context.Context, tx pgx.Tx, kind string) error {
	aggregate := fmt.Sprintf("w%d-%d", a.id, a.random.IntN(aggregates))
	payload := fmt.Sprintf(`{"kind": %q, "n": %d}`, kind, a.random.Int32())
	if _, err := tx.Exec(ctx, insertRow, aggregate, payload); err != nil || a.pause == 0 {
		return err
	}
	select {
	case <-time.After(a.pause):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
