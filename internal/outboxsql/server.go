package outboxsql

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// InsertLSN returns an LSN before which every visible transaction has committed. The flushed LSN would miss asynchronous commits.
func InsertLSN(ctx context.Context, conn *pgx.Conn) (decoder.LSN, error) {
	var lsn string
	if err := conn.QueryRow(ctx, "SELECT pg_current_wal_insert_lsn()::text").Scan(&lsn); err != nil {
		return 0, err
	}
	return decoder.ParseLSN(lsn)
}

// IsConfirmed reports whether a slot exists, and is confirmed up to an LSN.
func IsConfirmed(ctx context.Context, conn *pgx.Conn, slot string, upto decoder.LSN) (confirmed bool, err error) {
	const query = "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1 AND confirmed_flush_lsn >= $2::text::pg_lsn)"
	err = conn.QueryRow(ctx, query, slot, upto.String()).Scan(&confirmed)
	return confirmed, err
}

// FlushWAL lets the stream reach an LSN. It sends only flushed WAL, and an idle server leaves its last page unflushed for many seconds. So
// this commits an empty message, or only a transaction id, which needs no privilege and is flushed after wal_writer_delay.
func FlushWAL(ctx context.Context, conn *pgx.Conn, upto decoder.LSN) error {
	behind := " WHERE pg_current_wal_flush_lsn() < " + Literal(upto.String())
	_, err := conn.Exec(ctx, "SELECT set_config('synchronous_commit', 'local', true), pg_logical_emit_message(true, 'tidegate.flush', '')"+behind)
	if err != nil {
		_, err = conn.Exec(ctx, "SELECT pg_current_xact_id()"+behind)
	}
	return err
}

// Major returns the server's major version.
func Major(sql *pgx.Conn) (major int) {
	_, _ = fmt.Sscanf(sql.PgConn().ParameterStatus("server_version"), "%d", &major)
	return major
}
