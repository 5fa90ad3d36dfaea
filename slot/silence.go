package slot

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// busyTimeout limits the query, because the replication connection is not read until it returns.
const busyTimeout = 2 * time.Second

// A silence is tolerated only if the walsender is busy in busySamples samples in a row, sampleEvery apart. Traffic of other databases
// makes it busy for a moment, also behind a broken connection. The connection is read between the samples.
const (
	busySamples = 10
	sampleEvery = 50 * time.Millisecond
)

// busy reports whether our walsender is working at this moment, by an SQL query: it waits neither for WAL nor for the client, so it
// is decoding. It returns false also if the query or its connection fails. The session then ends with ErrSilent, which is transient.
func (s *Stream) busy(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, busyTimeout)
	defer cancel()
	conn, err := ConnectSQL(ctx, s.cfg, "probe")
	if err != nil {
		return false
	}
	defer pgsession.Close(conn)
	const query = `
		SELECT count(*) > 0 FROM pg_replication_slots s JOIN pg_stat_activity a ON a.pid = s.active_pid
		WHERE s.slot_name = $1 AND a.pid = $2 AND coalesce(a.wait_event_type, '') NOT IN ('Activity', 'Client')`
	var busy bool
	return conn.QueryRow(ctx, query, s.cfg.Slot, int32(s.pid)).Scan(&busy) == nil && busy
}
