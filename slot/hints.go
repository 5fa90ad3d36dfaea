package slot

import (
	"cmp"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/process/certfault"
)

// hinted is an error that carries its fix.
type hinted interface {
	error
	Hint() string
}

// Explain returns the fix for an error of this package or of PostgreSQL: a command, a setting or
// SQL. It returns "" if there is none.
func Explain(err error) string {
	var (
		typed hinted
		pe    *pgconn.PgError
	)
	switch {
	case err == nil:
		return ""
	case errors.As(err, &typed):
		return typed.Hint()
	case errors.As(err, &pe):
		return hintServer(err, pe)
	case errors.Is(err, pgconn.ErrReadOnlyConnection):
		return "the server is a standby, or has default_transaction_read_only = on, which target_session_attrs=primary would accept. " +
			"If it is a standby: " + fixStandby
	case pgsession.IsStandby(err):
		return fixStandby
	case tlsTrouble(err):
		return hintTLS(err)
	}
	return ""
}

func hintTLS(err error) string {
	if strings.Contains(err.Error(), pgsession.DeclinedTLS) {
		return "the server has no TLS: set ssl = on there, or sslmode=disable in postgres.url if you trust the network"
	}
	if fault := certfault.Of(err); fault != "" {
		return certfault.Postgres().Step(fault)
	}
	return "set sslrootcert in postgres.url to the CA that signed the server's certificate, and use the host name in that certificate (sslmode=verify-full)"
}

// serverHint is the fix for errors of one SQLSTATE whose message contains text; "" matches any message.
// Messages differ between versions and may be translated, so an SQLSTATE's general hint comes last.
type serverHint struct{ code, text, fix string }

// hintServer returns the fix for pe, which is a part of err. The first match in serverHints wins. It returns "" if there is none, and for a
// pooler's transient error. It does not advise TLS if the server has declined that.
func hintServer(err error, pe *pgconn.PgError) string {
	if transientInPooler(pe) {
		return ""
	}
	var connect *pgconn.ConnectError
	hasNoTLS := errors.As(err, &connect) && strings.Contains(connect.Error(), pgsession.DeclinedTLS)
	if advice := pgsession.LoginAdvice(pe, "the file that holds them"); advice != "" {
		return fixNoRole + advice + hintToken(connect, pe)
	}
	for _, h := range serverHints {
		if hasNoTLS && h.text == withoutTLS {
			continue
		}
		if h.code == pe.Code && strings.Contains(pe.Message, h.text) {
			return withNames(h.fix, connect) + hintToken(connect, pe)
		}
	}
	return ""
}

// withNames writes the role and the database of a refused connection into a fix. connect may be nil.
func withNames(fix string, connect *pgconn.ConnectError) string {
	if connect == nil || connect.Config == nil {
		return fix
	}

	role := pgrole.OfConfig(connect.Config)
	database := cmp.Or(connect.Config.Database, connect.Config.User)
	return strings.NewReplacer("<role>", pgquote.Ident(role), "<database>", pgquote.Ident(database)).Replace(fix)
}

// hintToken returns what to add if a login for replication is refused. By default, RDS takes an IAM token there for a wrong password.
func hintToken(connect *pgconn.ConnectError, pe *pgconn.PgError) string {
	if connect == nil || connect.Config == nil {
		return ""
	}
	forReplication := connect.Config.RuntimeParams["replication"] != ""
	loginRefused := strings.HasPrefix(pe.Code, "28")
	if !forReplication || !loginRefused {
		return ""
	}
	passwordRefused := pe.Code == invalidPassword || strings.Contains(pe.Message, "PAM")
	sentToken := strings.Contains(connect.Config.Password, "X-Amz-Signature=")
	if !passwordRefused && !sentToken {
		return ""
	}
	return "; on RDS and Aurora, an IAM token needs the parameter rds.iam_auth_for_replication = 1"
}

const (
	// orWithoutSlot ends the fix for what a slot needs from the server.
	orWithoutSlot = privilege.OnlyProvider + " " + privilege.WithoutSlot

	fixReplication = "as an administrator, run: ALTER ROLE <role> REPLICATION; on RDS and Aurora: GRANT rds_replication TO <role>; " + orWithoutSlot
	fixWALLevel    = "ALTER SYSTEM SET wal_level = logical, then restart PostgreSQL. " +
		"Managed services have a switch of their own, such as rds.logical_replication = 1. " + orWithoutSlot
	fixNoFreeSlot = "raise max_replication_slots, and restart PostgreSQL. " + orWithoutSlot +
		". Drop no slot without asking its owner: an inactive slot may only wait for its reader"

	fixUseTLS   = "pg_hba.conf has no entry for this host without TLS: set sslmode=require (or verify-full) in postgres.url, or add an entry"
	fixBalancer = "set app_name_redirect_preference_list = 'tidegate.*:primary' in pgpool.conf and restart Pgpool-II, or use the primary's own address in the URL"
	fixStandby  = "after a switchover, wait until the address leads to the new primary; otherwise name the primary in postgres.url, or list all hosts there"
	fixDirect   = "a pooler or proxy is in between: set postgres.replication_url to the server's direct endpoint, which your provider may not offer. " + privilege.WithoutSlot
)

// withoutTLS is in the message of a server whose pg_hba.conf has no entry for a connection without TLS.
const withoutTLS = "no encryption"

var serverHints = []serverHint{
	{"55000", "wal_level", fixWALLevel},
	{"55000", "was not created in this database", "the slot belongs to another database: set slot.name to another name, or use the slot's database in postgres.url"},
	{"55000", "requires a database connection", fixDirect},
	{"55000", "recovery is in progress", "this server is a standby: list the primary in postgres.url"},
	{"55000", "synchronized", "this server is a standby whose slot is synchronized from the primary: list the primary in postgres.url"},
	{"0A000", "recovery", "this server is a standby: list the primary in postgres.url"},
	{"42501", "output plugin", "output_plugin_libraries does not allow pgoutput: add it (the default includes it)"},
	{"42501", "permission denied for database", "as the database's owner, run: GRANT CONNECT ON DATABASE <database> TO <role>;"},
	{"42501", "must be owner of table", "run CREATE PUBLICATION as the table's owner, or grant the owner's role to this one"},
	{"42501", "row-level security", "the table has row-level security, and rows hidden by it would look deleted: ALTER ROLE <role> BYPASSRLS"},
	{"42501", "walsender", fixReplication},
	{"42501", "WAL sender", fixReplication},
	{"42501", "replication slots", fixReplication},
	{"42501", "", "the role lacks a privilege: run the output of tidegate init --sql, which grants what this source needs"},
	{"53400", "", fixNoFreeSlot},
	{"53300", "max_wal_senders", "raise max_wal_senders, and restart PostgreSQL: a bridge needs one walsender, and two to begin an initial copy or a replay. " + orWithoutSlot},
	{"53300", "connections for role", "as an administrator, run: ALTER ROLE <role> CONNECTION LIMIT -1; " + privilege.OnlyProvider},
	{"53300", "connections for database", "as the database's owner, run: ALTER DATABASE <database> CONNECTION LIMIT -1;"},
	{"53300", "", "close other connections, or raise max_connections, or the CONNECTION LIMIT of the role or the database"},
	{"42602", "", "use only a-z, 0-9 and _ in slot.name"},
	{"42710", "replication slot", "the name is taken: use another slot.name. All databases of a server share the names of slots"},
	{"28000", withoutTLS, fixUseTLS},
	{"28000", "client certificate", "set sslcert and sslkey in postgres.url to a certificate signed by the server's CA"},
	{"28000", "pg_hba", "add a pg_hba.conf line for this host, role and database (lines for \"replication\" do not match logical replication), then SELECT pg_reload_conf()"},
	{"3D000", "", "check the database name in postgres.url"},
	{"08P01", "authentication failed", "the pooler refuses the login: check user and password in postgres.url"},
	{"08P01", "no such database", "the pooler does not know the database: check its name in postgres.url"},
	{"08P01", "query_wait_timeout", "the pooler has no free connection to the server: check that the server is up, or raise the pool's size"},
	{"08P01", "statement pooling", "set the pooler's pool_mode to transaction or session"},
	{"08P01", "", fixDirect},
	{"22023", "", "views, temporary and unlogged tables cannot be published; for an unlogged table: ALTER TABLE <table> SET LOGGED"},
	{"22P05", "", "a value or the name of a column has a character that PostgreSQL cannot convert to UTF-8: correct the value, or rename the column. " +
		"Only if the slot then cannot get past a row, drop the slot with pg_drop_replication_slot; " +
		"tidegate recover then publishes the missing rows from the table"},
	{"25001", "", "create the slot in a transaction that has not written anything"},
	{"42P01", "", "create the table (tidegate migrate up --url OWNER_URL), or correct its name in the configuration"},
}

// fixNoRole begins the advice for a refused login. PostgreSQL answers an unknown role as it does a wrong password.
const fixNoRole = "if the role is not created yet, run the output of tidegate init --sql; otherwise "
