package testkit

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
)

// keptAdmins is how many idle connections the shared cluster keeps for creating and dropping databases.
const keptAdmins = 3

// admin runs a statement as superuser over the Unix socket.
func (pg *PG) admin(t testing.TB, database, sql string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience(startTimeout))
	defer cancel()
	conn, err := pg.takeAdmin(ctx, database)
	if err != nil {
		t.Fatal(err)
	}
	defer pg.putAdmin(ctx, conn)
	if _, err := conn.Exec(ctx, sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// takeAdmin returns a working connection of the superuser: an idle one, or else a new one.
func (pg *PG) takeAdmin(ctx context.Context, database string) (*pgx.Conn, error) {
	if database == "postgres" {
		select {
		case conn := <-pg.idleAdmins:
			if conn.Ping(ctx) == nil {
				return conn, nil
			}
			_ = conn.Close(ctx)
		default:
		}
	}
	return pg.Connect(ctx, database)
}

// putAdmin keeps a connection for takeAdmin, or closes it.
func (pg *PG) putAdmin(ctx context.Context, conn *pgx.Conn) {
	if conn.Config().Database == "postgres" {
		select {
		case pg.idleAdmins <- conn:
			return
		default:
		}
	}
	_ = conn.Close(ctx)
}
