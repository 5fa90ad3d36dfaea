package earlier

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
)

// HasSlotHere is hasSlotHere alone. CheckIDs would go on to watch the checkpoint of another server for seconds.
func (s Search) HasSlotHere(ctx context.Context, sql *pgx.Conn, cp *publish.Checkpoint, here *owner.Server) (bool, error) {
	return nameCheck{search: s, sql: sql}.hasSlotHere(ctx, cp, here)
}
