package capture

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

// Retry writes the events of up to 5,000 waiting changes of each table, and returns how many changes it wrote. A table that fails does not
// stop the others. Several sessions may call it at once. Captures that cannot retry are skipped. written also counts if there is an error.
func Retry(ctx context.Context, db *pgx.Conn) (written int, err error) {
	all, err := List(ctx, db)
	if err != nil || len(all) == 0 {
		return 0, err
	}
	tables, err := ReadUncaptured(ctx, db)
	for _, c := range all {
		if !c.Retries || c.Table == "" || !slices.ContainsFunc(tables, func(u Uncaptured) bool { return u.Table == c.Table }) {
			continue
		}
		var n int
		if failed := db.QueryRow(ctx, "SELECT "+c.Function+"(5000)").Scan(&n); failed != nil {
			err = errors.Join(err, fmt.Errorf("retry changes of %s: %w", c.Table, failed))
		}
		written += n
	}
	return written, err
}
