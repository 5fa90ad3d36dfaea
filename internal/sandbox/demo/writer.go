package demo

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
)

const (
	writers = 8
	// stepTimeout limits a writer's transaction, and other steps that should end at once.
	stepTimeout = 30 * time.Second
)

// write runs the writers until ctx or the bridge ends. Together they run perSecond transactions per second. A
// transaction that has begun is always finished, so it is known whether each row was committed or rolled back.
// ended is closed when the bridge ends, which is an error. With nil, the writers outlast the bridge.
func write(ctx context.Context, url string, perSecond float64, l *ledger, ended <-chan struct{}) error {
	limiter := rate.NewLimiter(rate.Limit(perSecond), int(min(max(1, perSecond/100), 1000)))
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		select {
		case <-ended:
			return errEnded
		case <-ctx.Done():
			return nil
		}
	})
	for i := range writers {
		group.Go(func() error {
			conn, err := pgx.Connect(context.WithoutCancel(ctx), url)
			if err != nil {
				return fmt.Errorf("connect writer: %w", err)
			}
			defer conn.Close(context.WithoutCancel(ctx))
			w := &writer{conn: conn, rand: rand.New(rand.NewPCG(rand.Uint64(), uint64(i))), ledger: l}
			return w.run(ctx, limiter)
		})
	}
	return group.Wait()
}

// writer is one session of an application that edits features and takes orders.
type writer struct {
	conn   *pgx.Conn
	rand   *rand.Rand
	ledger *ledger
	world  world
}

// world holds the writer's own features and its unfinished orders.
type world struct {
	features []feature
	orders   []order
}

func (w world) clone() world { return world{slices.Clone(w.features), slices.Clone(w.orders)} }

func (w *writer) run(ctx context.Context, limiter *rate.Limiter) error {
	for limiter.Wait(ctx) == nil {
		if err := w.transaction(context.WithoutCancel(ctx)); err != nil {
			return fmt.Errorf("write: %w", err)
		}
	}
	return nil
}

// transaction makes one to three changes. One transaction in ten is rolled back, one in ten rolls back a part to a
// savepoint, and one in ten releases a savepoint.
func (w *writer) transaction(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	before := w.world.clone()
	tx, err := w.conn.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(ctx) }() // no effect after a commit

	rows, err := w.changes(ctx, tx, 1+w.rand.IntN(2))
	if err != nil {
		return err
	}
	if w.rand.IntN(3) == 0 {
		if err := w.editLayer(ctx, tx); err != nil {
			return fmt.Errorf("edit the layer: %w", err)
		}
	}

	chance := w.rand.IntN(10)
	if chance == 1 || chance == 2 {
		kept, err := w.savepoint(ctx, tx, chance == 1)
		if err != nil {
			return err
		}
		rows = append(rows, kept...)
	}
	if chance == 0 {
		w.world = before
		w.ledger.rollBack(rows)
		return tx.Rollback(ctx)
	}

	if err := tx.Commit(ctx); err != nil {
		return err
	}
	w.ledger.commit(rows, time.Now())
	return nil
}

// savepoint makes a change after a savepoint, and keeps it or rolls it back. It returns the rows that were kept.
func (w *writer) savepoint(ctx context.Context, tx pgx.Tx, keep bool) ([]string, error) {
	before := w.world.clone()
	nested, err := tx.Begin(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := w.changes(ctx, nested, 1)
	if err != nil {
		return nil, errors.Join(err, nested.Rollback(ctx))
	}
	if keep {
		return rows, nested.Commit(ctx)
	}
	w.world = before
	w.ledger.rollBack(rows)
	return nil, nested.Rollback(ctx)
}

// changes makes n changes and returns their outbox rows.
func (w *writer) changes(ctx context.Context, tx pgx.Tx, n int) (rows []string, err error) {
	for range n {
		row, err := w.change(ctx, tx)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// change makes one random change, and returns the ledger's key of its outbox row. It updates w.world at once, so a caller that rolls back must
// restore that.
func (w *writer) change(ctx context.Context, tx pgx.Tx) (row string, err error) {
	features, orders := len(w.world.features), len(w.world.orders)
	switch chance := w.rand.IntN(100); {
	case chance < 20 || (chance < 55 && features == 0):
		return w.createFeature(ctx, tx)
	case chance < 45:
		return w.moveFeature(ctx, tx, w.rand.IntN(features))
	case chance < 55:
		return w.retireFeature(ctx, tx, w.rand.IntN(features))
	case chance < 75 || orders == 0:
		return w.placeOrder(ctx, tx)
	default:
		return w.advanceOrder(ctx, tx, w.rand.IntN(orders))
	}
}
