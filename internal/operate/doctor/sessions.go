package doctor

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/slot"
)

// connect sets f.sql, or else f.sqlErr. A server that was paused may need long for the login.
func (f *Facts) connect() {
	ctx, cancel := f.limit(2 * connectTimeout)
	defer cancel()

	conn, err := slot.ConnectSQL(ctx, f.slot, "doctor")
	if f.sqlErr = err; err == nil {
		f.sql = conn
	}
}

// reconnect replaces a connection that was closed, as by the end of a wait, and reports whether f.sql works. After a failure it tries no more,
// so that a silent server costs one wait and not one for each check.
func (f *Facts) reconnect() bool {
	if f.sqlErr == nil && f.sql.IsClosed() {
		f.connect()
	}
	return f.sqlErr == nil
}

// lostConnection returns the finding for a connection that reconnect could not replace.
func (f *Facts) lostConnection() Finding {
	finding := found(Fail, "the connection was lost, and a new one fails: "+cause(f.sqlErr), f.fixConnection(f.sqlErr, f.config.Postgres.URL, "postgres.url")...)
	if isTimeout(f.sqlErr) {
		finding = couldNotCheck("the rest, because PostgreSQL has stopped answering", f.sqlErr)
	}
	return finding
}

const (
	// outboxesPerHelper is for how many outboxes the doctor opens a further connection, and mostHelpers how many it opens at most.
	outboxesPerHelper = 20
	mostHelpers       = 3
	// spareConnections is how many must be free for that, so that neither a bridge nor the application is refused one.
	spareConnections = 20
)

// freeConnectionsSQL selects how many more connections the server, the database and the role allow. A limit of -1 is none.
const freeConnectionsSQL = `SELECT least(
	current_setting('max_connections')::int - (SELECT count(*) FROM pg_stat_activity WHERE datid IS NOT NULL),
	(SELECT nullif(datconnlimit, -1) - (SELECT count(*) FROM pg_stat_activity WHERE datid = d.oid) FROM pg_database d WHERE datname = current_database()),
	(SELECT nullif(rolconnlimit, -1) - (SELECT count(*) FROM pg_stat_activity WHERE usesysid = r.oid) FROM pg_roles r WHERE rolname = session_user))`

// addHelpers fills f.helpers, after all other facts. An outbox takes some dozen round trips, which add up to minutes if the server is far away.
// Behind a pooler there are none, because the size of its pool is not known.
func (f *Facts) addHelpers() {
	wanted := min(len(f.outboxes)/outboxesPerHelper, mostHelpers)
	if wanted == 0 || !f.reconnect() || pgsession.Pooled(f.sql.PgConn()) {
		return
	}

	ctx, cancel := f.whileAnswered()
	defer cancel()
	var free int
	if err := f.sql.QueryRow(ctx, freeConnectionsSQL).Scan(&free); err != nil || free < spareConnections {
		return
	}

	for range wanted {
		helper := *f
		helper.helpers = nil
		if helper.connect(); helper.sqlErr != nil {
			return
		}
		f.helpers = append(f.helpers, &helper)
	}
}

// closeSQL closes the connections to PostgreSQL.
func (f *Facts) closeSQL() {
	for _, helper := range f.helpers {
		helper.closeSQL()
	}
	if f.sql != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = f.sql.Close(ctx)
	}
}
