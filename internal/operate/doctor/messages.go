package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// checkMessages checks who may write logical messages to the WAL. The bridge's heartbeat is such a message.
func checkMessages(ctx context.Context, f *Facts) []Finding {
	const query = `SELECT p.oid::regprocedure::text, has_function_privilege(p.oid, 'EXECUTE'), p.proacl IS NULL
		OR EXISTS (SELECT FROM aclexplode(p.proacl) AS a WHERE a.grantee = 0 AND a.privilege_type = 'EXECUTE'),
		current_setting('server_version_num')::int >= 160000
		FROM pg_proc AS p WHERE p.proname = 'pg_logical_emit_message' AND p.pronamespace = 'pg_catalog'::regnamespace ORDER BY 1`
	rows, err := f.sql.Query(ctx, query)
	if err != nil {
		return one(couldNotCheck("who may write logical messages", err))
	}

	var (
		functions       []string // one for text and one for bytea
		name            string
		allowed, public bool
		limitsSize      bool // the server refuses a message that it could not read back
		ours, anybody   = true, false
	)
	_, err = pgx.ForEachRow(rows, []any{&name, &allowed, &public, &limitsSize}, func() error {
		functions = append(functions, name)
		ours = ours && allowed
		anybody = anybody || public
		return nil
	})
	if err != nil {
		return one(couldNotCheck("who may write logical messages", err))
	}

	list := strings.Join(functions, ", ")
	grant := step(SQL, "GRANT EXECUTE ON FUNCTION %s TO %s", list, pgquote.Ident(f.database.role))
	asSuperuser := as("a superuser, or else through your provider")
	switch {
	case !ours:
		finding := found(Warn, fmt.Sprintf("role %s may not write logical messages: no heartbeat", f.database.role), asSuperuser, grant)
		finding.Why = "the bridge needs the function for its heartbeat"
		return one(finding)
	case anybody && limitsSize:
		return one(ok("every role may write logical messages; from PostgreSQL 16 on, an oversized one is refused"))
	case anybody && f.provider != selfHosted:
		return one(ok("every role may write logical messages, and this service does not allow changing that"))
	case anybody:
		return one(found(Warn, "every role can write logical messages",
			step(Do, "if other roles write logical messages, such as those of Debezium or another bridge, first grant them these functions"),
			asSuperuser, step(SQL, "REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC", list), grant,
			step(Do, "run both in every other database of the server too")))
	}
	return one(ok("role %s may write logical messages, and PUBLIC may not", f.database.role))
}
