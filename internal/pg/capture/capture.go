// Package capture finds the capture triggers of a database, reports those that have ended or fail, and retries the changes that they could
// not write. It needs no privileges.
package capture

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// Truncating is the setting that is on while a capture trigger writes the events of a TRUNCATE.
const Truncating = "tidegate.truncating"

// Revision numbers the forms of the trigger function, which begins with it.
const Revision = 3

var revision = regexp.MustCompile(`-- capture revision (\d+)`)

// BarePartitions returns the query for the partitions of a captured table that lack a working trigger of its function. A foreign table cannot
// have them. The query takes no lock.
func BarePartitions(table string) string {
	return `SELECT id FROM (` + pgcatalog.Parts(table) + `) AS parts JOIN pg_class ON oid = id
         WHERE relispartition AND relkind <> 'f' AND id <> ` + table + ` AND 4 > (
            SELECT count(*) FROM pg_trigger AS own JOIN pg_trigger AS whole USING (tgname, tgfoid)
             WHERE own.tgrelid = id AND whole.tgrelid = ` + table + ` AND tgname LIKE 'tidegate\_capture\_%' AND own.tgenabled IN ('O', 'A'))`
}

// Installed is the trigger function of a captured table. It outlives the table.
type Installed struct {
	Function string // with its schema, quoted
	MadeFor  string // the table's name when it was captured
	Table    string // the table that has the triggers now; "": none
	Outbox   string // schema.table
	Version  string // the version column, or ""
	Features bool   // it writes events of features
	Enabled  bool   // all four triggers fire
	Bare     int    // how many of its partitions lack them
	Retries  bool   // it retries the changes that wait
	Current  bool   // false: an earlier release wrote it
	OldPlace bool   // it calls tidegate.place, which knows only one point of a feature
	Replaced bool   // another table has the name MadeFor now

	body string
}

var listQuery = `
SELECT format('tidegate.%I', p.proname), made.name, coalesce(t.name, ''), coalesce(t.enabled >= 4, false), p.prosrc,
       (SELECT count(*) FROM (` + BarePartitions("t.captured") + `) AS bare),
       EXISTS (SELECT FROM pg_proc WHERE proname = p.proname AND pronamespace = p.pronamespace AND pronargs = 1 AND proargtypes[0] = 'int4'::regtype
                  AND prosecdef AND proowner = p.proowner),
       made.name IS DISTINCT FROM t.name AND EXISTS (SELECT FROM pg_tables WHERE schemaname || '.' || tablename = made.name)
  FROM pg_proc p
 CROSS JOIN LATERAL (SELECT coalesce(obj_description(p.oid, 'pg_proc'), substr(p.proname, 9)) AS name) AS made
  LEFT JOIN LATERAL (SELECT n.nspname || '.' || c.relname AS name, c.oid AS captured, count(*) FILTER (WHERE tgenabled IN ('O', 'A')) AS enabled
                       FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid JOIN pg_namespace n ON n.oid = c.relnamespace
                      WHERE tgfoid = p.oid AND tgnargs = 0 GROUP BY 1, c.oid, c.relispartition ORDER BY c.relispartition, c.oid LIMIT 1) AS t ON true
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
		err = row.Scan(&c.Function, &c.MadeFor, &c.Table, &c.Enabled, &body, &c.Bare, &c.Retries, &c.Replaced)
		made := 0
		if m := revision.FindStringSubmatch(body); m != nil {
			made, _ = strconv.Atoi(m[1])
		}
		c.Retries = c.Retries && made > 0
		c.Current = c.Retries && made >= Revision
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
