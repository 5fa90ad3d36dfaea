package slotmonitor

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Archiver describes a WAL archiver whose last attempt has failed, or that has stalled. PostgreSQL keeps all WAL until it is archived, whatever limit is set.
type Archiver struct {
	// Retained is at least one segment.
	Retained Number `json:"retained_bytes"`
}

// archiverSQL returns no row unless the last attempt since the server's start has failed. A file of history has no position in its name.
const archiverSQL = `
SELECT coalesce(substring(last_failed_wal FROM '^[0-9A-F]{24}'), last_archived_wal, ''), pg_size_bytes(current_setting('wal_segment_size'))
  FROM pg_catalog.pg_stat_archiver WHERE last_failed_time > greatest(last_archived_time, pg_postmaster_start_time())`

// readArchiver returns nil if the archiver works, or if the server does not show it.
func readArchiver(ctx context.Context, conn *pgx.Conn, wal decoder.LSN) (failing *Archiver, err error) {
	var (
		file    string
		segment uint64
	)
	switch err := conn.QueryRow(ctx, archiverSQL).Scan(&file, &segment); {
	case err == nil:
		failing = &Archiver{Retained: max(Number(segment), bytesSince(file, segment, wal))}
	case !errors.Is(err, pgx.ErrNoRows) && !isRefusal(err):
		return nil, fmt.Errorf("read the state of the archiver: %w", err)
	}
	return failing, nil
}

// bytesSince returns the WAL from the beginning of a segment's file on, or 0 for another file.
func bytesSince(file string, segment uint64, wal decoder.LSN) Number {
	var timeline, high, low uint64
	if _, err := fmt.Sscanf(file, "%8X%8X%8X", &timeline, &high, &low); err != nil {
		return 0
	}
	return Number(wal) - Number(high<<32+low*segment)
}
