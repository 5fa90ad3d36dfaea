package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/anonymous"
)

// exposedSQL selects, for each outbox in $1 and each of tidegate's own tables, the relations that are open to anybody, and through which
// roles. Row security closes a table unless a policy admits them. It does not close the table's partitions.
const exposedSQL = `
	WITH anybody AS (` + anonymous.Roles + ` UNION SELECT 0::oid)
	SELECT tn.nspname || '.' || t.relname, array_agg(DISTINCT format('%I.%I', n.nspname, c.relname)),
	       array_agg(DISTINCT coalesce(nullif(a.grantee, 0)::regrole::text, 'PUBLIC'))
	  FROM pg_class AS t JOIN pg_namespace AS tn ON tn.oid = t.relnamespace,
	       LATERAL (WITH RECURSIVE part (oid) AS (SELECT t.oid UNION SELECT objid FROM pg_depend JOIN part ON refobjid = part.oid
	                 WHERE classid = 'pg_class'::regclass AND refclassid = classid AND deptype IN ('a', 'i')) TABLE part) AS p
	       JOIN pg_class AS c ON c.oid = p.oid JOIN pg_namespace AS n ON n.oid = c.relnamespace,
	       LATERAL (SELECT grantee FROM aclexplode(c.relacl) UNION SELECT grantee FROM pg_attribute, aclexplode(attacl)
	                 WHERE attrelid = c.oid AND NOT attisdropped AND (n.nspname, c.relname) <> ('tidegate', 'uncaptured_rows')) AS a
	 WHERE t.relkind IN ('r', 'p') AND (tn.nspname || '.' || t.relname = ANY ($1::text[]) OR tn.nspname IN ('tidegate', 'tidegate_inbox'))
	   AND a.grantee IN (TABLE anybody) AND a.grantee <> c.relowner
	   AND (NOT c.relrowsecurity OR EXISTS (SELECT FROM pg_policy WHERE polrelid = c.oid AND polpermissive AND polroles && ARRAY(TABLE anybody)))
	 GROUP BY 1 ORDER BY 1`

// checkAnonymous reports tables with events on which anonymous roles or PUBLIC have privileges.
func checkAnonymous(ctx context.Context, f *Facts) []Finding {
	var (
		all                        []Finding
		name                       string
		outboxes, relations, roles []string
	)
	for _, o := range f.outboxes {
		outboxes = append(outboxes, o.Table.Name)
	}

	rows, err := f.sql.Query(ctx, exposedSQL, outboxes)
	if err == nil {
		_, err = pgx.ForEachRow(rows, []any{&name, &relations, &roles}, func() error {
			who := strings.Join(roles, ", ")
			fix := []Step{
				step(Do, "if the application or the bridge relies on these privileges, first grant them to its own role"),
				step(SQL, "REVOKE ALL ON %s FROM %s CASCADE", strings.Join(relations, ", "), who),
			}
			if name == "tidegate.uncaptured_rows" && slices.Contains(roles, "PUBLIC") { // capture triggers need these columns at all times
				fix[1] = step(SQL, "BEGIN; %s; GRANT SELECT (relation, tried) ON %s TO PUBLIC; COMMIT", fix[1].Text, name)
			}
			all = append(all, found(Warn, fmt.Sprintf("the table, or a partition or sequence of it, is open to %s", who), fix...).of(name))
			return nil
		})
	}

	switch {
	case err != nil:
		return one(couldNotCheck("who has privileges on the outboxes", err))
	case len(all) == 0:
		return one(ok("no outbox is open to anonymous roles or PUBLIC"))
	}
	return all
}
