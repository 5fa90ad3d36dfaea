package pgsession

import (
	"context"

	"github.com/jackc/pgx/v5"
)

type offeredKey struct{}

// Offer returns a context in which slot.Stream.Start uses conn, instead of opening a connection of its own. That takes up to 11 round trips
// through a proxy. conn must be idle until Start returns. It travels in the context, so that it does not become public API.
func Offer(ctx context.Context, conn *pgx.Conn) context.Context {
	return context.WithValue(ctx, offeredKey{}, conn)
}

// Offered returns the connection of Offer, or nil. The caller does not close it.
func Offered(ctx context.Context) *pgx.Conn {
	conn, _ := ctx.Value(offeredKey{}).(*pgx.Conn)
	return conn
}
