package doctor

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// unlistedQuery returns the tables that are like the outboxes $1, and whether one is like several of them. A table is like one outbox if it has
// its name and its columns, or lacks only one, such as the tenant of a shared outbox. It is like several if it has their name or their columns.
// Left out are the tables $2, partitions, children of outboxes, and the tables of other
// sources: those with polling's index, or in a publication like tidegate's other than $3. The query takes no lock on any of them.
const unlistedQuery = `WITH relation AS (
		SELECT c.oid, n.nspname || '.' || c.relname AS name, c.relname,
			ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY 1) AS columns
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND (NOT c.relispartition OR n.nspname || '.' || c.relname = ANY($1::text[]))
	), listed AS (SELECT * FROM relation WHERE name = ANY($1::text[])),
	alike AS (
		SELECT oid, name, relname IN (SELECT relname FROM listed GROUP BY 1 HAVING count(*) > 1)
				OR columns IN (SELECT columns FROM listed GROUP BY 1 HAVING count(*) > 1) AS several,
			EXISTS (SELECT FROM listed l WHERE l.relname = r.relname AND l.columns @> r.columns AND cardinality(l.columns) <= cardinality(r.columns) + 1) AS one
		FROM relation r WHERE name <> ALL($1::text[] || $2::text[])
	)
	SELECT name, several FROM alike t WHERE (several OR one)
		AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhrelid = t.oid AND inhparent IN (SELECT oid FROM listed))
		AND NOT EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
			WHERE r.prrelid = t.oid AND NOT p.puballtables AND NOT p.pubdelete AND p.pubname::text <> $3)
		AND NOT EXISTS (SELECT FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid
			WHERE i.indrelid = t.oid AND (x.relname ~ '_polling_idx$' OR x.relname ~ '_unpublished_idx$' AND i.indkey[0] = 0))
	ORDER BY name`

// checkUnlisted names, in one finding, the tables that are like the outboxes but are not listed. They may be another environment's, so it never
// fails. It warns only if one is like several outboxes, as that of a further tenant is.
func checkUnlisted(ctx context.Context, f *Facts) []Finding {
	if len(f.outboxes) == 0 {
		return nil
	}
	ownPublication := f.slot.Publication
	if f.polls() {
		ownPublication = ""
	}

	var tables []string
	var name string
	var likeSeveral bool
	level := OK
	published := append([]string{}, f.source.TableNames()...)                                     // nil would be NULL
	rows, _ := f.sql.Query(ctx, unlistedQuery, f.source.OutboxNames(), published, ownPublication) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, []any{&name, &likeSeveral}, func() error {
		tables = append(tables, name)
		if likeSeveral {
			level = Warn
		}
		return nil
	})
	if err != nil {
		return one(couldNotCheck("for tables that are like the outboxes", err))
	}
	if len(tables) == 0 {
		return one(ok("no other table is like the outboxes"))
	}

	var names units.Tables
	finding := found(level, "like the outboxes, but not listed, so this source does not publish "+units.Agree(len(tables), "it", "them")+": "+names.Name(tables),
		step(Do, "add each table that belongs to this source to outboxes, run the SQL of tidegate init --sql, and restart the bridge"))
	if names.Shortened {
		finding.Fix = append(finding.Fix, aside("the tables are %s", units.List(tables)))
	}
	finding.notable = true
	return one(finding)
}
