package slot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// sessionSettings are the settings that this program relies on. The role, the database or the server may have other values
// for them. search_path is not set, because PostgreSQL uses it to find the operators of the application's own types.
var sessionSettings = []struct {
	// since is the first major version that has the setting, or 0 if all supported versions do.
	since       int
	name, value string
}{
	// Values must have the same text on every connection, whether they come from the WAL or from a table.
	{0, "DateStyle", "ISO, MDY"},
	{0, "IntervalStyle", "postgres"},
	{0, "TimeZone", "UTC"},
	{0, "extra_float_digits", "3"},
	{0, "bytea_output", "hex"},
	{0, "standard_conforming_strings", "on"},
	{0, "array_nulls", "on"},
	// With off, a query whose rows a policy would filter fails. With on, the hidden rows would look deleted.
	{0, "row_security", "off"},
	// PostgreSQL 18 reports a missing publication only by a warning.
	{0, "client_min_messages", "notice"},
	// Each statement must see everything that was committed before it began.
	{0, "default_transaction_isolation", "read committed"},
	{0, "default_transaction_read_only", "off"},
	// Recursive queries of the catalog have high estimates, and compiling them takes far longer than running them.
	{0, "jit", "off"},
	// Operations that can take long have timeouts of their own.
	{0, "statement_timeout", "0"},
	{0, "lock_timeout", "0"},
	{0, "idle_in_transaction_session_timeout", "0"},
	{14, "idle_session_timeout", "0"},
	{17, "transaction_timeout", "0"},
}

// SetUp sets the application name and the settings that this program relies on. They override those of the role, the database
// and the server. Every connection to PostgreSQL uses SetUp. The settings are sent as SQL, because poolers refuse most of
// them as startup parameters. Behind a pooler they are sent with each transaction, and do not reach its other clients.
// Unless pc has a connect timeout, it gets one of 10 s.
func SetUp(pc *pgconn.Config, application string) {
	pc.RuntimeParams["application_name"] = application
	pc.ConnectTimeout = cmp.Or(pc.ConnectTimeout, connectTimeout)
	pc.AfterConnect = func(ctx context.Context, pg *pgconn.PgConn) error {
		if err := applySettings(ctx, pg, pc); err != nil {
			return fmt.Errorf("set up session: %w", err)
		}
		return nil
	}
}

// applySettings sets up a new connection as SetUp describes. A command's lock_timeout comes last, so that it replaces the one in
// sessionSettings.
func applySettings(ctx context.Context, pg *pgconn.PgConn, pc *pgconn.Config) error {
	replication := pc.RuntimeParams["replication"] != ""
	waits := pgsession.WaitsOf(pg)

	if !replication { // no pooler shares a walsender
		err := pgsession.Detect(ctx, pg)
		if errors.Is(err, pgsession.ErrBalanced) {
			return &RefusedError{Check: "pooler", Seen: err.Error(), Fix: fixBalancer, Err: err}
		}
		if err != nil {
			return err
		}
	}
	all := []pgsession.Setting{{Name: "client_encoding", Value: clientEncoding(pg.ParameterStatus("server_encoding"))}}
	for _, s := range sessionSettings {
		if s.since <= majorVersion(pg) {
			all = append(all, pgsession.Setting{Name: s.name, Value: s.value})
		}
	}
	if waits.Limited() { // the server ends the wait, so no request for a lock outlives the command
		all = append(all, pgsession.Setting{Name: "lock_timeout", Value: strconv.FormatInt(waits.Lock.Milliseconds(), 10)})
	}
	return pgsession.Set(ctx, pg, all...)
}

// clientEncoding returns UTF8, except for a database with encoding SQL_ASCII. Such a database may hold any bytes,
// and PostgreSQL refuses to send invalid UTF-8 to a client that uses UTF8. So the bytes are sent unchanged.
func clientEncoding(server string) string {
	if server == "SQL_ASCII" {
		return server
	}
	return "UTF8"
}

// majorVersion returns the server's major version, or 0 if the server does not report it.
func majorVersion(pg *pgconn.PgConn) (major int) {
	_, _ = fmt.Sscanf(pg.ParameterStatus("server_version"), "%d", &major)
	return major
}
