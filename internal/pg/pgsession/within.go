package pgsession

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// Within returns work for a transaction in which PostgreSQL cancels each statement that takes longer than limit.
func Within(ctx context.Context, limit time.Duration, work func(pgx.Tx) error) func(pgx.Tx) error {
	return func(tx pgx.Tx) error {
		milliseconds := max(limit.Milliseconds(), 1) // 0 would mean no limit
		if _, err := tx.Exec(ctx, fmt.Sprintf("SET LOCAL statement_timeout = %d", milliseconds)); err != nil {
			return err
		}
		return work(tx)
	}
}
