package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// transaction is the application's transaction. All parameters are strings, bytes, numbers, nil or ids of the application, because not every
// driver of database/sql accepts more. An event's text is sent as bytes of UTF-8, because PostgreSQL reads a string in the session's
// client_encoding, which pgx leaves at that of the database.
type transaction interface {
	exec(ctx context.Context, sql string, args ...any) error
	row(ctx context.Context, sql string, args ...any) scanner
}

type scanner interface{ Scan(dest ...any) error }

// sqlTx is a *sql.Tx or a type that embeds it. A *sql.DB and a *sql.Conn have no Commit.
type sqlTx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	Commit() error
	Rollback() error
}

func transactionOf(tx any) (transaction, error) {
	switch tx := unwrap(tx).(type) {
	case pgx.Tx:
		return viaPgx{tx}, nil
	case sqlTx:
		return viaSQL{tx}, nil
	}
	return nil, fmt.Errorf("%T is not a transaction: begin one, and use it for the change of the data and for the event, "+
		"so that both are committed or neither", tx)
}

type viaPgx struct{ tx pgx.Tx }

func (v viaPgx) exec(ctx context.Context, sql string, args ...any) error {
	_, err := v.tx.Exec(ctx, sql, args...)
	return err
}

func (v viaPgx) row(ctx context.Context, sql string, args ...any) scanner {
	return v.tx.QueryRow(ctx, sql, args...)
}

type viaSQL struct{ tx sqlTx }

func (v viaSQL) exec(ctx context.Context, sql string, args ...any) error {
	_, err := v.tx.ExecContext(ctx, sql, args...)
	return err
}

func (v viaSQL) row(ctx context.Context, sql string, args ...any) scanner {
	return v.tx.QueryRowContext(ctx, sql, args...)
}

// quote quotes a name such as schema.table. PostgreSQL looks for a table without a schema in the search_path.
func quote(name string) string { return pgquote.Ident(strings.Split(name, ".")...) }

// orNull returns nil for an empty string.
func orNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}
