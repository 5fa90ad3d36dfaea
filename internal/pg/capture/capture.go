// Package capture finds the capture triggers of a database, reports those that have ended or fail, and retries the changes that they could
// not write. It needs no privileges.
package capture

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// Installed is the trigger function of a captured table. It outlives the table.
type Installed struct {
	Function string // with its schema, quoted
	MadeFor  string // the table's name when it was captured
	Table    string // the table that has the triggers now; "": none
	Outbox   string // schema.table
	Version  string // the version column, or ""
	Features bool   // it writes events of features
	Enabled  bool   // all four triggers fire
	Current  bool   // false: an earlier release wrote it
	OldPlace bool   // it calls tidegate.place, which knows only one point of a feature
	Replaced bool   // another table has the name MadeFor now

	body string
}

const listQuery = `
SELECT format('tidegate.%I', p.proname), made.name, coalesce(t.name, ''), coalesce(t.enabled >= 4, false), p.prosrc,
       EXISTS (SELECT FROM pg_proc WHERE proname = p.proname AND pronamespace = p.pronamespace AND pronargs = 1 AND proargtypes[0] = 'int4'::regtype
                  AND prosecdef AND proowner = p.proowner),
       made.name IS DISTINCT FROM t.name AND EXISTS (SELECT FROM pg_tables WHERE schemaname || '.' || tablename = made.name)
  FROM pg_proc p
 CROSS JOIN LATERAL (SELECT coalesce(obj_description(p.oid, 'pg_proc'), substr(p.proname, 9)) AS name) AS made
  LEFT JOIN LATERAL (SELECT n.nspname || '.' || c.relname AS name, count(*) FILTER (WHERE tgenabled IN ('O', 'A')) AS enabled
                       FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid JOIN pg_namespace n ON n.oid = c.relnamespace
                      WHERE tgfoid = p.oid GROUP BY 1, c.oid, c.relispartition ORDER BY c.relispartition, c.oid LIMIT 1) AS t ON true
 WHERE p.pronamespace = to_regnamespace('tidegate') AND p.proname LIKE 'capture %' AND p.prorettype = 'trigger'::regtype
 ORDER BY p.oid`

// insert matches the statement that writes the outbox, in the functions of every release.
var insert = regexp.MustCompile(`INSERT INTO "((?:[^"]|"")+)"\."((?:[^"]|"")+)" \((?:id, )?(feature_id)?`)

// version matches where they read the version column.
var version = regexp.MustCompile(`coalesce\(r\."((?:[^"]|"")+)", 0\) AS version`)

// List returns the captures of a database, the oldest first.
func List(ctx context.Context, db *pgx.Conn) ([]Installed, error) {
	rows, err := db.Query(ctx, listQuery)
	if err != nil {
		return nil, fmt.Errorf("look for capture triggers: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (c Installed, err error) {
		var body string
		err = row.Scan(&c.Function, &c.MadeFor, &c.Table, &c.Enabled, &body, &c.Current, &c.Replaced)
		c.Current = c.Current && strings.Contains(body, "-- capture revision ")
		c.body = body
		c.OldPlace = strings.Contains(body, "tidegate.place(")
		if m := insert.FindStringSubmatch(body); m != nil {
			c.Outbox, c.Features = strings.ReplaceAll(m[1]+"."+m[2], `""`, `"`), m[3] != ""
		}
		if m := version.FindStringSubmatch(body); m != nil {
			c.Version = strings.ReplaceAll(m[1], `""`, `"`)
		}
		return c, err
	})
}

// OwnOutbox returns the advice for a table of features that must not write to an outbox.
func OwnOutbox(table, outbox string) string {
	return fmt.Sprintf("give it its own outbox: CREATE TABLE %s (LIKE %s INCLUDING ALL); then run tidegate migrate capture %s --outbox %s, and add that to outboxes",
		pgquote.Table(table+"_outbox"), pgquote.Table(outbox), shquote.Word(table), shquote.Word(table+"_outbox"))
}
