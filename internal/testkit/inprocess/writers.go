package inprocess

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

// InsertRow inserts one row into OutboxTable.
const InsertRow = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', 'o', 'placed')"

// InsertConcurrently inserts rows from three connections until end is called, in transactions of one to eight rows. Some transactions
// are rolled back. A lost connection is replaced.
func InsertConcurrently(t *testing.T, url string) (end func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	for w := range 3 {
		writers.Go(func() {
			for ctx.Err() == nil {
				insertUntilError(ctx, url, w)
			}
		})
	}
	end = sync.OnceFunc(func() {
		cancel()
		writers.Wait()
	})
	t.Cleanup(end)
	return end
}

// insertUntilError opens one connection, and inserts rows until the connection fails or ctx ends.
func insertUntilError(ctx context.Context, url string, w int) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	pace := time.NewTicker(2 * time.Millisecond)
	defer pace.Stop()
	finishing, cancel := testkit.WithGrace(ctx)
	defer cancel()
	for range pace.C {
		end := "COMMIT"
		if rand.N(10) == 0 {
			end = "ROLLBACK"
		}
		_, err := conn.Exec(finishing, fmt.Sprintf("BEGIN; INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) "+
			"SELECT 'order', 'w%d-' || (g %% 5), 'placed', to_jsonb(repeat('x', %d)) FROM generate_series(1, %d) g; %s",
			w, rand.N(300), 1+rand.N(8), end))
		if err != nil || ctx.Err() != nil {
			return
		}
	}
}

// OpenTransaction runs sql in a transaction that stays open.
func OpenTransaction(t *testing.T, url, sql string) (commit func()) {
	t.Helper()
	conn := testkit.Connect(t, url)
	exec := func(sql string) {
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	exec("BEGIN; " + sql)
	return func() { exec("COMMIT") }
}
