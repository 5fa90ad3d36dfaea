package outboxsql

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// IsRefusal reports whether a constraint or a trigger of the application has made an UPDATE or a DELETE fail.
func IsRefusal(err error) bool {
	server, answered := errors.AsType[*pgconn.PgError](err)
	if !answered || len(server.Code) < 2 {
		return false
	}

	// The connection, the transaction, resources, locks, an operator, the system, an internal error.
	ofServer := []string{"08", "25", "40", "53", "55", "57", "58", "XX"}
	// A value, a constraint, an exception that a function has raised.
	ofRow := []string{"22", "23", "P0"}

	class := server.Code[:2]
	ofFunction := server.Where != "" && !slices.Contains(ofServer, class)
	return slices.Contains(ofRow, class) || ofFunction
}

// trigger is a trigger of the application, with its function. Names are quoted for SQL, except BareFunction.
type trigger struct {
	Name, Table, Function, BareFunction string
	// Role is the one that the function runs as.
	Role string
	// Definer is set if the function is SECURITY DEFINER.
	Definer bool
	// Path is the search_path that the function needs with SECURITY DEFINER, or "" if it has one.
	Path string
}

// AdviseOnRefusal returns what helps against an error for which IsRefusal holds. q must have the role of the failed statement.
func AdviseOnRefusal(ctx context.Context, q Querier, table string, err error) string {
	server, _ := errors.AsType[*pgconn.PgError](err)
	failed := failedTrigger(ctx, q, table, server.Where)

	switch {
	case failed != nil:
		return failed.advise(server)
	case server.Where != "":
		return "correct the function or statement that has failed: " + server.Where
	case server.ConstraintName != "":
		return "change or drop the constraint " + server.ConstraintName + ", or correct the data that violates it"
	}
	return "change the constraint or column that the error names"
}

// failedTrigger returns the trigger whose function is the outermost in the context of an error, or nil if that is not known. It may be
// a trigger of another table, which a foreign key has reached.
func failedTrigger(ctx context.Context, q Querier, table, where string) *trigger {
	query := `SELECT quote_ident(tgname), (pg_identify_object('pg_class'::regclass, tgrelid, 0)).identity,
		format('%I.%I()', n.nspname, proname), proname::text,
		quote_ident(CASE WHEN prosecdef THEN pg_get_userbyid(proowner) ELSE current_user END), prosecdef,
		CASE WHEN EXISTS (SELECT FROM unnest(proconfig) AS setting WHERE starts_with(setting, 'search_path=')) THEN ''
			ELSE (SELECT string_agg(quote_ident(name), ', ' ORDER BY place) FROM (SELECT name, min(place) AS place
				FROM unnest(current_schemas(false) || n.nspname) WITH ORDINALITY AS path(name, place) GROUP BY name) AS path) END
		FROM pg_trigger g JOIN pg_proc p ON p.oid = tgfoid JOIN pg_namespace n ON n.oid = pronamespace
		WHERE NOT tgisinternal AND tgenabled <> 'D' AND tgtype & $3::int <> 0 AND strpos($2, proname::text) > 0
		ORDER BY tgrelid IN (` + pgcatalog.Parts("("+oidOfName+")") + `) DESC, g.oid`
	const onDelete, onUpdate = 8, 16 // bits of tgtype

	rows, _ := q.Query(ctx, query, table, where, onDelete|onUpdate) // CollectRows returns its error
	all, err := pgx.CollectRows(rows, pgx.RowToAddrOfStructByPos[trigger])
	if err != nil {
		return nil
	}

	for _, line := range slices.Backward(strings.Split(where, "\n")) {
		if i := slices.IndexFunc(all, func(g *trigger) bool { return g.isNamedIn(line) }); i >= 0 {
			return all[i]
		}
	}
	return nil
}

// isNamedIn reports whether a line of an error's context names the function. The line may be in any language.
func (t *trigger) isNamedIn(line string) bool {
	name := t.BareFunction
	forms := []string{" " + name + "()", "." + name + "()", `"` + name + `"`}
	return slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(line, form) })
}

func (t *trigger) advise(server *pgconn.PgError) string {
	named := "the trigger " + t.Name + " on " + t.Table
	switch {
	case server.Code == pgerr.UndefinedTable:
		return named + " does not find a table: in its function " + t.Function + ", name each table with its schema"
	case server.Code != pgerr.InsufficientPrivilege:
		return named + " fails: change its function " + t.Function + ", or the data that it refuses"
	}

	grant := named + " runs as the role " + t.Role + ". Grant that role what the trigger needs"
	if t.Definer {
		return grant
	}
	alter := "ALTER FUNCTION " + t.Function + " SECURITY DEFINER"
	if t.Path != "" {
		alter += " SET search_path = " + t.Path + ", pg_temp"
	}
	return grant + ", or let the trigger run as the owner of its function: " + alter
}
