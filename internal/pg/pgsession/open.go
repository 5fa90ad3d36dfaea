package pgsession

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// waitsKey is the key of the Waits in the custom data of a connection.
const waitsKey = "tidegate.waits"

// Open opens a connection that waits as w says. It changes config, which must be complete.
func (w Waits) Open(ctx context.Context, config *pgconn.Config) (*pgconn.PgConn, error) {
	w.apply(config)
	return pgconn.ConnectConfig(ctx, config)
}

// OpenSQL is Open for a connection of pgx.
func (w Waits) OpenSQL(ctx context.Context, config *pgx.ConnConfig) (*pgx.Conn, error) {
	w.apply(&config.Config)
	return pgx.ConnectConfig(ctx, config)
}

// apply makes config record w in its connection, and watch that for silence.
func (w Waits) apply(config *pgconn.Config) {
	setUp := config.AfterConnect
	config.AfterConnect = func(ctx context.Context, pg *pgconn.PgConn) error {
		pg.CustomData()[waitsKey] = w
		if setUp == nil {
			return nil
		}
		return setUp(ctx, pg)
	}

	silence := *cmp.Or(w.Silence, &Silence{})
	if w.Limited() && config.RuntimeParams["replication"] == "" {
		silence.ProbeTimeout, silence.Impatient = w.Answer, true
	}
	if silence.After > 0 || silence.Impatient {
		w.Count(silence.Watch(config))
	}
}

// WaitsOf returns the waits with which a connection was opened.
func WaitsOf(pg *pgconn.PgConn) Waits {
	w, _ := pg.CustomData()[waitsKey].(Waits)
	return w
}

// Reopen opens a further connection with the configuration of an open one, which includes its waits.
func Reopen(ctx context.Context, config *pgx.ConnConfig) (*pgx.Conn, error) {
	return pgx.ConnectConfig(ctx, config)
}

// OpenPool returns a pool that is not connected yet. adjust says how it connects.
func OpenPool(ctx context.Context, adjust func(*pgxpool.Config)) (*pgxpool.Pool, error) {
	config, err := pgxpool.ParseConfig("")
	if err != nil {
		return nil, fmt.Errorf("read the variables that begin with PG: %w", err)
	}
	adjust(config)
	return pgxpool.NewWithConfig(ctx, config)
}

// Close closes a connection, and waits no more than a second for the server.
func Close(conn interface{ Close(context.Context) error }) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx)
}
