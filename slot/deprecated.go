package slot

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/slot/wire"
)

// ErrMalformed ends a stream whose bytes are not valid protocol messages.
//
// Deprecated: Use [wire.ErrMalformed], which is the same error.
var ErrMalformed = wire.ErrMalformed

// EndStale terminates w if it still holds the slot, and reports whether it did.
//
// Deprecated: Use [TerminateOrphan].
func EndStale(ctx context.Context, conn *pgx.Conn, c Config, w Walsender) (ended bool, err error) {
	return TerminateOrphan(ctx, conn, c, w)
}
