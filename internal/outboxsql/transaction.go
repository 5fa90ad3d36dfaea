package outboxsql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// unlimitedIdle is needed because the transaction that holds the snapshot is idle while a stream is read.
const unlimitedIdle = "SET LOCAL idle_in_transaction_session_timeout = 0"

// BeginRead opens a read-only transaction that sees what is committed now. Row security is off, as in Snapshot.
func BeginRead(ctx context.Context, conn *pgx.Conn) (pgx.Tx, error) {
	tx, _, err := beginRead(ctx, conn, "'0/0'")
	return tx, err
}

// BeginReadUpTo is BeginRead, and also returns the end of the WAL after that, an LSN: everything that the transaction sees was committed before it.
// A server without logical replication may refuse it.
func BeginReadUpTo(ctx context.Context, conn *pgx.Conn) (pgx.Tx, decoder.LSN, error) {
	return beginRead(ctx, conn, "pg_current_wal_insert_lsn()")
}

func beginRead(ctx context.Context, conn *pgx.Conn, lsnSQL string) (tx pgx.Tx, upto decoder.LSN, err error) {
	tx, err = conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly})
	if err != nil {
		return nil, 0, fmt.Errorf("begin reading the tables: %w", err)
	}
	var lsn string
	err = prepare(ctx, tx, "SET LOCAL statement_timeout = 0", unlimitedIdle)
	if err == nil { // the server takes the snapshot before it evaluates the LSN
		err = tx.QueryRow(ctx, "SELECT "+lsnSQL+"::text").Scan(&lsn)
	}
	if err == nil {
		upto, err = decoder.ParseLSN(lsn)
	}
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("begin reading the tables: %w", err), tx.Rollback(ctx))
	}
	return tx, upto, nil
}

// Snapshot opens a read-only transaction that sees exactly what the exported snapshot sees.
func Snapshot(ctx context.Context, conn *pgx.Conn, snapshot string) (pgx.Tx, error) {
	tx, err := conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly})
	if err != nil {
		return nil, fmt.Errorf("begin reading the snapshot: %w", err)
	}
	if err := prepare(ctx, tx, "SET TRANSACTION SNAPSHOT "+Literal(snapshot), "SET LOCAL statement_timeout = 0", unlimitedIdle); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare reading the snapshot: %w", err), tx.Rollback(ctx))
	}
	return tx, nil
}

// AsReplicated are the statements that make a transaction read every row, in the form that the replication stream has. Message ids
// depend on that form. Without row_security, a role that may not see every row gets an error, and not fewer rows.
var AsReplicated = []string{
	"SET LOCAL row_security = off",
	"SET LOCAL TimeZone = 'UTC'", "SET LOCAL DateStyle = 'ISO'", "SET LOCAL bytea_output = 'hex'", "SET LOCAL extra_float_digits = 3",
	"SET LOCAL IntervalStyle = 'postgres'",
}

// Savepoint and Unlock let one transaction read many tables in turn. Unlock releases the locks that were taken since Savepoint, and recovers from an
// error. The savepoint stays, so it is set only once.
const (
	Savepoint = "SAVEPOINT unlocked"
	Unlock    = "ROLLBACK TO unlocked"
)

// WithoutSorting makes the planner take an index that has the order of a query, whatever the statistics say. It needs jit = off.
const WithoutSorting = "enable_sort = off"

// SetLocal returns one statement for several of the form "SET LOCAL name = value". They may lack the first two words.
func SetLocal(settings ...string) string {
	return "SELECT " + List(settings, func(setting string) string {
		name, value, _ := strings.Cut(strings.TrimPrefix(setting, "SET LOCAL "), " = ")
		return "pg_catalog.set_config('" + name + "', '" + strings.Trim(value, "'") + "', true)"
	})
}

func prepare(ctx context.Context, tx pgx.Tx, first ...string) error {
	_, err := tx.Exec(ctx, strings.Join(append(first, SetLocal(AsReplicated...)), "; "))
	return err
}

// Reading calls read in a read-only transaction with the settings AsReplicated, and with further ones as in SetLocal.
func Reading(ctx context.Context, conn *pgx.Conn, read func(pgx.Tx) error, settings ...string) error {
	return pgx.BeginTxFunc(ctx, conn, beginWith("READ ONLY", settings), read)
}

// BeginReadWith is BeginRead with further settings as in SetLocal, in one round trip.
func BeginReadWith(ctx context.Context, conn *pgx.Conn, settings ...string) (pgx.Tx, error) {
	tx, err := conn.BeginTx(ctx, beginWith("ISOLATION LEVEL REPEATABLE READ READ ONLY", append([]string{unlimitedIdle}, settings...)))
	if err != nil {
		return nil, fmt.Errorf("begin reading the tables: %w", err)
	}
	return tx, nil
}

// beginWith returns the options of a transaction that gets AsReplicated and further settings in the round trip of its BEGIN.
func beginWith(mode string, settings []string) pgx.TxOptions {
	return pgx.TxOptions{BeginQuery: "BEGIN " + mode + "; " + SetLocal(slices.Concat(AsReplicated, settings)...)}
}
