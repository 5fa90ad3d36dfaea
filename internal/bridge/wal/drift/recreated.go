package drift

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Recreated reports whether all tables of a checkpoint, which may be nil, were dropped and created again. It is false if that cannot be read.
func Recreated(ctx context.Context, src *source.Source, sql *pgx.Conn, cp *publish.Checkpoint) bool {
	if cp == nil {
		return false
	}
	was, err := history.CatalogOf(cp)
	if err != nil || was == nil {
		return false
	}
	now, err := src.ReadCatalog(ctx, sql, was)
	return err == nil && was.Recreated(now)
}
