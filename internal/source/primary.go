package source

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/slot"
)

// ConnectSQL is ConnectPrimary for the source's database. With OnlyReads, a standby gets only a warning.
func (s *Source) ConnectSQL(ctx context.Context, purpose string) (*pgx.Conn, error) {
	if !s.OnlyReads {
		return ConnectPrimary(ctx, s.Slot, purpose)
	}
	sql, err := slot.ConnectSQL(ctx, s.Slot, purpose)
	if err == nil && pgsession.Standby(sql.PgConn()) {
		s.Log.Warn("PostgreSQL is a standby, so its rows may be out of date", "hint", "name the primary in postgres.url before you act on this result")
	}
	return sql, err
}

// ConnectPrimary is slot.ConnectSQL, but returns pgsession.ErrStandby for a standby. Its rows and slots may be out of date, and a
// connection would stay there after the address has moved on.
func ConnectPrimary(ctx context.Context, c slot.Config, purpose string) (*pgx.Conn, error) {
	sql, err := slot.ConnectSQL(ctx, c, purpose)
	if err != nil || !pgsession.Standby(sql.PgConn()) {
		return sql, err
	}
	defer CloseSQL(ctx, sql)
	return nil, fmt.Errorf("connect to PostgreSQL at %s: %w", sql.PgConn().Conn().RemoteAddr(), pgsession.ErrStandby)
}
