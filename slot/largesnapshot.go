package slot

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// namedWriters is how many transactions the error of a large snapshot names.
const namedWriters = 5

// isSnapshotTooLarge reports whether err is "initial slot snapshot too large", in any language. A slot's snapshot lists each id between
// its xmin and xmax that has not committed, also those of subtransactions, and has room for only one id for each possible session.
func isSnapshotTooLarge(err error) bool {
	pe, is := errors.AsType[*pgconn.PgError](err)
	return is && pe.Code == serializationFailure && pe.Routine == "SnapBuildInitialSnapshot"
}

// explainLargeSnapshot adds the cause and the oldest open transactions to that error.
func (c creation) explainLargeSnapshot(ctx context.Context, refusal error) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	open, _ := Blockers(ctx, c.sql, c.pg.PID()) // the cause is of use without them too

	var names []string
	for _, b := range open {
		// A transaction is listed once more for each savepoint that it has not released.
		if name := b.String(); len(names) < namedWriters && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	seen := "PostgreSQL cannot export it while transactions have many savepoints or rollbacks (initial slot snapshot too large)"
	if len(names) > 0 {
		seen += "; the oldest that are open now: " + strings.Join(names, "; ")
	}
	return &RefusedError{
		Check: "snapshot of slot " + c.cfg.Slot,
		Seen:  seen,
		Fix:   "pause the jobs that use a savepoint or an EXCEPTION block for each row, such as imports, until the slot is created. If the command has ended, run it again",
		Err:   refusal,

		SnapshotTooLarge: true,
	}
}
