package pgsession

import (
	"context"

	"github.com/jackc/pgx/v5"
)

type lentKey struct{}

// Lend returns a context in which slot.Stream.Start uses conn, instead of opening a connection of its own. That takes up to 11 round trips
// through a proxy. conn must be idle until Start returns. It travels in the context, so that it does not become public API.
func Lend(ctx context.Context, conn *pgx.Conn) context.Context {
	return context.WithValue(ctx, lentKey{}, conn)
}

// Lent returns the connection of Lend, or nil. The caller does not close it.
func Lent(ctx context.Context) *pgx.Conn {
	conn, _ := ctx.Value(lentKey{}).(*pgx.Conn)
	return conn
}
