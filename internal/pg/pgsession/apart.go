package pgsession

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// ApartTimeout is how long a statement of SendApart may take, so that it cannot hold up the others for long.
const ApartTimeout = time.Second

// ApartItems is the most items that one call of SendApart should get.
const ApartItems = 25

// SendApart sends the statements that queue adds for each of some items in one round trip, or in two behind a pooler. The locks and
// settings of an item end before the next one begins, and its writes are undone. conn must not be in a transaction, and is in none
// afterwards.
//
// took tells how long each item would have taken alone. After an error, its length is the index of the item that has failed, its
// values mean nothing, and no later item has run. A statement fails after ApartTimeout.
func SendApart[T any](ctx context.Context, conn *pgx.Conn, items []T, queue func(*pgx.Batch, T)) (took []time.Duration, err error) {
	const begin = "BEGIN ISOLATION LEVEL READ COMMITTED"
	var batch pgx.Batch
	if !Pooled(conn.PgConn()) {
		batch.Queue(begin)
	} else if err := conn.PgConn().Exec(ctx, begin).Close(); err != nil { // a batch gets the settings only from an open transaction
		return nil, err
	}

	var first, last time.Time // by the server's clock, because all answers arrive at once
	batch.Queue(fmt.Sprint("SET LOCAL statement_timeout = ", ApartTimeout.Milliseconds()))
	batch.Queue("SAVEPOINT apart")
	const clock = "SELECT pg_catalog.clock_timestamp()"
	batch.Queue(clock).QueryRow(func(row pgx.Row) error {
		err := row.Scan(&first)
		last = first
		return err
	})
	for _, item := range items {
		queue(&batch, item)
		batch.Queue("ROLLBACK TO apart")
		batch.Queue(clock).QueryRow(func(row pgx.Row) error {
			before := last
			if err := row.Scan(&last); err != nil {
				return err
			}
			took = append(took, max(0, last.Sub(before)))
			return nil
		})
	}
	batch.Queue("COMMIT")

	began := time.Now()
	err = conn.SendBatch(ctx, &batch).Close()
	if err != nil && !conn.IsClosed() && conn.PgConn().TxStatus() != 'I' {
		if failed := conn.PgConn().Exec(ctx, "ROLLBACK").Close(); failed != nil {
			err = errors.Join(err, failed)
		}
	}
	travel := max(0, time.Since(began)-last.Sub(first))
	for i := range took {
		took[i] += travel
	}
	return took, err
}
