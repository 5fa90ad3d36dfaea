package polled

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// A transaction slows polling down if it is oldAfter old, and the outboxes have manyDead dead rows.
const (
	oldAfter = 10 * time.Second
	manyDead = 10_000
)

// oldestHolder selects what holds vacuum back most in this database. Sessions without a role are those of autovacuum.
const oldestHolder = `SELECT who, xid::text, coalesce(extract(epoch FROM clock_timestamp() - since)::float8, 0) FROM (
	SELECT format('the transaction of pid %s (%s)', pid, concat_ws(', ', 'role ' || usename, nullif(application_name, ''))),
	       unnest(ARRAY[backend_xmin, backend_xid]), xact_start
	  FROM pg_stat_activity WHERE coalesce(datname = current_database(), true) AND usename IS NOT NULL AND pid <> pg_backend_pid()
	UNION ALL SELECT format('the prepared transaction %L', gid), transaction, prepared FROM pg_prepared_xacts WHERE database = current_database()
	UNION ALL SELECT 'a transaction on the standby of slot ' || slot_name, xmin, NULL FROM pg_replication_slots
) AS holder (who, xid, since) WHERE xid IS NOT NULL ORDER BY age(xid) DESC, since, who LIMIT 1`

// oldTransaction remembers the oldest transaction, because a role without pg_monitor cannot read when that began.
type oldTransaction struct {
	who, xid string
	seenAt   time.Time
}

// describe names the transaction that slows polling down, or returns "". It remembers the oldest one in o, and measures its age from the first
// call that saw it if the server does not tell.
func (o *oldTransaction) describe(ctx context.Context, sql *pgx.Conn, deadRows int64) (string, error) {
	if deadRows < manyDead {
		return "", nil
	}
	var (
		who, xid string
		seconds  slotmonitor.Number
	)
	err := sql.QueryRow(ctx, oldestHolder).Scan(&who, &xid, &seconds)
	if errors.Is(err, pgx.ErrNoRows) || errors.As(err, new(*pgconn.PgError)) { // a host may hide these views
		return "", nil
	}
	if who != o.who || xid != o.xid {
		*o = oldTransaction{who, xid, time.Now()}
	}
	open := max(seconds.Duration(), time.Since(o.seenAt))
	if err != nil || open < oldAfter {
		return "", err
	}
	return fmt.Sprintf("%s, open for at least %s. Until it ends, vacuum leaves up to %d dead rows in the outboxes", who, units.Span(open), deadRows), nil
}
