package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/slot"
)

func checkConnection(_ context.Context, f *Facts) []Finding {
	if f.sqlErr != nil {
		return one(found(Fail, cause(f.sqlErr), f.fixConnection(f.sqlErr, f.config.Postgres.URL, "postgres.url")...))
	}
	if f.serverErr != nil {
		return one(found(Fail, cause(f.serverErr), step(Do, "%s", slot.Explain(f.serverErr))))
	}
	if f.sqlLate != nil {
		return one(couldNotCheck("the settings and tables", f.sqlLate))
	}
	c := f.sql.Config()
	reached := ok("%s, database %s, as %s", net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port))), c.Database, c.User)
	return append(one(reached), postgresCertificates(f.sql, f.config)...)
}

// checkReplication reports the outcome of readReplication.
func checkReplication(_ context.Context, f *Facts) []Finding {
	if f.replicationErr == nil {
		return one(ok("connected to system %s, timeline %d", f.walsender.Identity.SystemID, f.walsender.Timeline))
	}

	key, url := "postgres.url", f.config.Postgres.Replication()
	if f.config.Postgres.ReplicationURL != "" {
		key = "postgres.replication_url"
	}

	fix := f.fixConnection(f.replicationErr, url, key)
	if isPooler(f.replicationErr) {
		fix = f.orPoll(bypassPooler())
	}
	if refusesToken(f.provider, f.database, f.replicationErr) {
		fix = append(f.setting(iamForReplication, "1", false), fix...)
	}
	return one(found(Fail, cause(f.replicationErr), fix...))
}

const iamForReplication = "rds.iam_auth_for_replication"

// refusesToken reports whether RDS has refused a login for replication, and takes no IAM tokens for that.
func refusesToken(provider string, db database, replicationErr error) bool {
	pg, refused := errors.AsType[*pgconn.PgError](replicationErr)
	loginRefused := refused && strings.HasPrefix(pg.Code, "28")
	onRDS := provider == "rds" || provider == "aurora"
	value := db.settings[iamForReplication]
	takesTokens := value == "on" || value == "1"
	return loginRefused && onRDS && !takesTokens
}

// isPooler reports whether the refusal of replication may come from a pooler in front of the server.
func isPooler(err error) bool {
	var pg *pgconn.PgError
	if !errors.As(err, &pg) {
		return false
	}

	violatesProtocol := pg.Code == "08P01"
	refusesParameter := strings.Contains(pg.Message, "startup parameter")
	lacksDatabase := pg.Code == "55000" && strings.Contains(pg.Message, "database connection")
	dropsParameter := pg.Code == "42601" // an ordinary session does not know the commands of replication
	return violatesProtocol || refusesParameter || dropsParameter || lacksDatabase
}

// checkSame checks that both URLs lead to the same server and database.
func checkSame(_ context.Context, f *Facts) []Finding {
	here, there := f.server, f.walsender
	if here.SystemID == "" {
		return one(couldNotCheck("the system identifier, which the role may not read by SQL", nil,
			step(SQL, "GRANT EXECUTE ON FUNCTION pg_control_system(), pg_control_checkpoint() TO %s", pgquote.Ident(f.database.role))))
	}
	if here.SystemID != there.Identity.SystemID || here.Database != there.Identity.Database {
		return one(found(Fail, fmt.Sprintf("postgres.url leads to system %s, database %s; postgres.replication_url to system %s, database %s",
			here.SystemID, here.Database, there.Identity.SystemID, there.Identity.Database),
			step(Config, "postgres.replication_url: <the server and database of postgres.url>")))
	}
	return one(ok("system %s for both connections", here.SystemID))
}

// checkPooler detects a pooler by the process id of the session: a pooler reports ids of its own.
func checkPooler(ctx context.Context, f *Facts) []Finding {
	if f.databaseErr != nil {
		return one(couldNotCheck("whether there is a pooler", f.databaseErr))
	}
	if err := findBalancer(ctx, f.sql, f.slot, f.database); err != nil {
		return one(found(Fail, cause(err), step(Do, "%s", slot.Explain(err))))
	}

	claimed := int(f.sql.PgConn().PID())
	if claimed == f.database.backend {
		return one(ok("no pooler between the bridge and the server"))
	}

	seen := fmt.Sprintf("postgres.url leads through a pooler or proxy: it reports process %d, the server's is %d", claimed, f.database.backend)
	if f.polls() {
		return one(ok("%s; polling works through it", seen))
	}
	if f.config.Postgres.ReplicationURL != "" {
		return one(ok("%s; replication bypasses it", seen))
	}

	if f.replicationErr != nil {
		return one(found(Fail, seen, f.orPoll(bypassPooler())...))
	}
	return one(found(Warn, seen, bypassPooler()))
}

func bypassPooler() Step {
	return step(Config, "postgres.replication_url: <the server's direct address, not the pooler's>")
}

// findBalancer returns the refusal of a further connection whose reads go to a standby. Pgpool-II draws a server for each session, so
// the first one may have been lucky. Any other failure to connect ends the search with nil.
func findBalancer(ctx context.Context, sql *pgx.Conn, slotCfg slot.Config, db database) error {
	if !pgsession.Proxied(sql.PgConn()) || len(db.standbys) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	const sessions = 12
	for range sessions {
		conn, err := slot.ConnectSQL(ctx, slotCfg, "doctor")
		if errors.Is(err, pgsession.ErrBalanced) {
			return err
		}
		if err != nil {
			break
		}
		_ = conn.Close(ctx)
	}
	return nil
}

// cause returns the core of an error, without the check's name and the fix, which the finding already shows.
func cause(err error) string {
	var (
		refused *slot.RefusedError
		pg      *pgconn.PgError
	)
	switch {
	case errors.As(err, &refused):
		return oneLine(errors.New(refused.Seen))
	case errors.As(err, &pg):
		return fmt.Sprintf("%s (SQLSTATE %s)", pg.Message, pg.Code)
	}
	return oneLine(err)
}

// fixConnection returns the steps that let the bridge connect.
// err is the failure of a connection to url, and key is the configuration key of url. An error that is not recognized, also because the server's
// messages are not in English, gets general advice.
func (f *Facts) fixConnection(err error, url, key string) []Step {
	at, parseErr := pgx.ParseConfig(url)
	var pg *pgconn.PgError
	if parseErr != nil || !errors.As(err, &pg) {
		if hint := cmp.Or(slot.Explain(err), exitcode.Hint(err)); hint != "" {
			return []Step{step(Do, "%s", hint)}
		}
		return []Step{step(Do, "start PostgreSQL, or correct host and port in %s", key)}
	}

	switch {
	case pg.Code == "28000" && strings.Contains(pg.Message, "no pg_hba.conf entry"):
		return []Step{step(HBA, "%s", hbaLine(pg.Message, at)), reload()}
	case pg.Code == "28000" && strings.Contains(pg.Message, "not permitted to log in"):
		return []Step{step(SQL, "ALTER ROLE %s LOGIN", pgquote.Ident(pgrole.OfConfig(&at.Config)))}
	case pg.Code == "28000" && strings.Contains(pg.Message, "does not exist"):
		script := "tidegate init --sql" + grants.RoleFlag(url)
		if f.provider != "" && f.provider != selfHosted {
			script += " --provider " + f.provider
		}
		return []Step{step(Do, "run the SQL that this command prints, which creates the role"), step(Command, "%s", script)}
	case pg.Code == pgerr.InsufficientPrivilege && strings.Contains(pg.Message, "permission denied for database"):
		return []Step{as("the database's owner"), step(SQL, "GRANT CONNECT ON DATABASE %s TO %s", pgquote.Ident(at.Database), pgquote.Ident(pgrole.OfConfig(&at.Config)))}
	case pg.Code == pgerr.InsufficientPrivilege:
		return f.letReplicate(pgrole.OfConfig(&at.Config))
	case pg.Code == "53300" && strings.Contains(pg.Message, "max_wal_senders"):
		return f.orPoll(f.setting("max_wal_senders", "20", true)...)
	case pg.Code == "53300" && strings.Contains(pg.Message, "connections for role"):
		return []Step{as("an administrator"), step(SQL, "ALTER ROLE %s CONNECTION LIMIT -1", pgquote.Ident(pgrole.OfConfig(&at.Config)))}
	}
	return []Step{step(Do, "%s", slot.Explain(err))}
}

func (f *Facts) letReplicate(role string) []Step {
	if sql := grants.LetReplicate(f.provider, role); sql != "" {
		return f.orPoll(as("an administrator"), step(SQL, "%s", sql))
	}
	if grants.OnRequest(f.provider) {
		return []Step{step(Do, "ask the service's support to let role %s replicate, or set source.kind: poll", role)}
	}
	return []Step{step(Do, "create the role in the service's console: only roles created there may replicate")}
}

// hbaLine returns a pg_hba.conf line that admits the role from the address in the server's message.
func hbaLine(message string, at *pgx.ConnConfig) string {
	kind := "host"
	if at.TLSConfig != nil {
		kind = "hostssl"
	}
	return fmt.Sprintf("%s %s %s %s scram-sha-256", kind, pgquote.Ident(at.Database), pgquote.Ident(pgrole.OfConfig(&at.Config)), refusedNetwork(message))
}

// refusedNetwork returns the address in the server's message in CIDR notation. Without one, it returns all IPv4 addresses.
func refusedNetwork(message string) string {
	_, rest, _ := strings.Cut(message, `host "`)
	address, _, _ := strings.Cut(rest, `"`)

	ip := net.ParseIP(address)
	switch {
	case ip == nil:
		return "0.0.0.0/0"
	case ip.To4() != nil:
		return address + "/32"
	}
	return address + "/128"
}
