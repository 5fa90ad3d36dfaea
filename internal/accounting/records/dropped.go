package records

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// FindDropped returns the outboxes that the source has published, and that were dropped, in the order of the configuration. A polling source
// cannot tell a drop from a rename. A record that cannot be decoded shows no drop, and is left to the steps that need it.
func (s Store) FindDropped(ctx context.Context, sql *pgx.Conn) ([]string, error) {
	absent, err := s.source.AbsentOutboxes(ctx, sql)
	if err != nil || len(absent) == 0 {
		return nil, err
	}
	if s.source.Polls() {
		ids, err := s.ReadIDs(ctx)
		return slices.DeleteFunc(absent, func(table string) bool { return !ids.Has(table) }), err
	}

	cp, err := s.conn.ReadCheckpoint(ctx, s.sourceName())
	if err != nil && !errors.As(err, new(*publish.CheckpointError)) {
		return nil, errorpolicy.FromNATS(err)
	}
	srv, err := slot.Inspect(ctx, sql, s.source.Slot)
	if err != nil || cp == nil || !isOf(cp.Identity, srv) {
		return nil, err
	}
	known, _ := history.CatalogOf(cp)
	now, err := s.source.ReadCatalog(ctx, sql, known)
	if err != nil {
		return nil, err
	}
	dropped := now.Dropped()
	return slices.DeleteFunc(absent, func(table string) bool { return !dropped.Has(table) }), nil
}

// isOf reports whether a checkpoint's OIDs are those of the server's database, as far as the role may read that. A restored one has others.
func isOf(saved publish.Identity, srv *slot.Server) bool {
	return saved.DatabaseOID == srv.DatabaseOID && (srv.SystemID == "" || srv.SystemID == saved.SystemID)
}
