// Package pgcatalog has SQL that reads partitions and publications from the catalog without locking a table. pg_partition_tree waits for
// locks, and from PostgreSQL 16 on so does pg_publication_tables: one migration would then hold up every table of a source.
//
// The SQL runs on every supported version. Arguments are SQL expressions, and a publication is the alias of a row of pg_publication.
// The package also has the row of a replication slot.
package pgcatalog

// OIDOfNamed selects the OID of the table named.name, which is "schema.table" without quotes. A cast to regclass would need a privilege on its schema.
// The schema is looked up first: tenants' tables share one name, and a join might visit all of them for each.
const OIDOfNamed = `SELECT c.oid FROM pg_class c WHERE c.relname = substr(named.name, strpos(named.name, '.') + 1)::name
	AND c.relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = split_part(named.name, '.', 1)::name)`

// OIDsOf returns a query for the OIDs of some tables, with NULL for one that does not exist. names is a text[] of the form schema.table.
func OIDsOf(names string) string {
	return `SELECT (` + OIDOfNamed + `) FROM unnest(` + names + `) AS named (name)`
}

// Parts returns a query for the OIDs of a table and its partitions.
func Parts(oid string) string {
	return `WITH RECURSIVE part(id) AS (SELECT ` + oid + `::oid UNION SELECT inhrelid FROM pg_inherits JOIN part ON inhparent = id) SELECT id FROM part`
}

// HidesRows returns the condition that the row security of a table applies to a role. table is a row of pg_class, and role the OID of one.
func HidesRows(table, role string) string {
	return "(" + table + ".relrowsecurity AND NOT EXISTS (SELECT FROM pg_roles exempt WHERE exempt.oid = " + role +
		" AND (rolsuper OR rolbypassrls OR NOT " + table + ".relforcerowsecurity AND pg_has_role(exempt.oid, " + table + ".relowner, 'USAGE'))))"
}

// Schemas returns a query for the schemas that a publication has as a whole. Older servers lack pg_publication_namespace.
func Schemas(publication string) string {
	return `SELECT whole.refobjid FROM pg_depend link JOIN pg_depend whole USING (classid, objid)
      WHERE link.refclassid = 'pg_publication'::regclass AND link.refobjid = ` + publication + `.oid AND whole.refclassid = 'pg_namespace'::regclass`
}

// Holds returns the condition that a publication has a table, by itself or as a partition.
func Holds(publication, oid string) string {
	return `(CASE WHEN ` + publication + `.puballtables THEN NOT ` + Excepted(publication, oid) + ` ELSE EXISTS (SELECT FROM pg_class up
      WHERE up.oid = ANY (` + oid + `::oid || ARRAY(SELECT pg_partition_ancestors(` + oid + `)::oid))
        AND (up.oid IN (SELECT prrelid FROM pg_publication_rel WHERE prpubid = ` + publication + `.oid) OR up.relnamespace IN (` + Schemas(publication) + `))) END)`
}

// Held returns a query for the OIDs of the tables that a publication has, and of their partitions. What a publication of all tables lists are its exceptions.
func Held(publication string) string {
	return `WITH RECURSIVE held(id) AS (
      SELECT prrelid FROM pg_publication_rel WHERE prpubid = ` + publication + `.oid AND NOT ` + publication + `.puballtables
      UNION SELECT oid FROM pg_class candidate WHERE relkind IN ('r', 'p') AND relpersistence = 'p' AND oid >= 16384
        AND (` + publication + `.puballtables OR EXISTS (` + Schemas(publication) + `))
        AND (` + publication + `.puballtables OR relnamespace IN (` + Schemas(publication) + `))
        AND NOT ` + Excepted(publication, "candidate.oid") + `
      UNION SELECT inhrelid FROM held JOIN pg_inherits ON inhparent = id WHERE (SELECT relispartition FROM pg_class WHERE oid = inhrelid)
    ) SELECT id FROM held`
}

// Streamed returns a query for the OIDs of the tables under whose names a publication sends changes, as pg_publication_tables lists them.
func Streamed(publication string) string {
	return `WITH member AS (` + Held(publication) + `) SELECT id FROM member JOIN pg_class sent ON sent.oid = id
      WHERE CASE WHEN ` + publication + `.pubviaroot
        THEN NOT (sent.relispartition AND (SELECT min(inhparent) FROM pg_inherits WHERE inhrelid = id) IN (TABLE member)) ELSE sent.relkind = 'r' END`
}

// Generated returns an expression for a publication's publish_generated_columns: 's' for stored, 'n' for none, NULL before PostgreSQL 18.
func Generated(publication string) string { return `(to_jsonb(` + publication + `) ->> 'pubgencols')` }

// ListsColumns returns the condition that a publication has a column list for a table.
func ListsColumns(publication, oid string) string {
	return `EXISTS (SELECT FROM pg_publication_rel listed WHERE prpubid = ` + publication + `.oid AND prrelid = ` + oid + ` AND to_jsonb(listed) ->> 'prattrs' IS NOT NULL)`
}

// Unidentified returns an expression for a generated column in a table's replica identity that a publication of updates does not send, or
// NULL. From PostgreSQL 18 on, the application's UPDATE and DELETE fail then. generated is the publication's Generated.
func Unidentified(oid, generated string) string {
	return `(SELECT min(attname::text) FROM pg_attribute JOIN pg_class of ON of.oid = attrelid
      WHERE attrelid = ` + oid + ` AND (attgenerated = 'v' OR attgenerated = 's' AND ` + generated + ` = 'n')
        AND (of.relreplident = 'f' OR EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND attnum = ANY (indkey)
          AND CASE of.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END)))`
}

// NotFull returns an expression for what makes UPDATE and DELETE fail if a published table has REPLICA IDENTITY FULL, or NULL.
func NotFull(oid string) string {
	return `(SELECT format('virtual generated column %I', attname) FROM pg_attribute WHERE attrelid = ` + oid + ` AND attgenerated = 'v'
      UNION ALL SELECT format('publication %I, which has a column list or omits generated columns', p.pubname)
      FROM pg_publication p, (` + Parts(oid) + `) t
      WHERE (p.pubupdate OR p.pubdelete) AND (` + ListsColumns("p", "t.id") + ` OR CASE WHEN ` + Generated("p") + ` = 'n'
        AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = t.id AND attgenerated = 's') THEN ` + Holds("p", "t.id") + ` END)
      LIMIT 1)`
}

// Disagrees returns the condition that a publication sends other columns of a table than one without a column list whose Generated is
// generated. A slot that reads both fails at the table's first change.
func Disagrees(publication, oid, generated string) string {
	return `(` + ListsColumns(publication, oid) + ` OR CASE WHEN ` + Generated(publication) + ` <> ` + generated + `
        AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = ` + oid + ` AND attgenerated <> '') THEN ` + Holds(publication, oid) + ` ELSE false END)`
}

// FeaturesGenerated returns an expression for the Generated that suits a publication of features tables, whose OIDs a query selects. It is
// 's', which keeps the application's updates working, unless the outboxes' publication has one of them too and would disagree.
func FeaturesGenerated(outboxes, oids string) string {
	return `CASE WHEN current_setting('server_version_num')::int >= 180000 THEN coalesce((SELECT ` + Generated("o") + ` FROM pg_publication o, (` + oids + `) f(id)
      WHERE o.pubname = ` + outboxes + ` AND ` + Holds("o", "f.id") + ` LIMIT 1), 's') END`
}

// FeaturesNotFull is NotFull for a table that is about to join a publication of features. outboxes and oids are as in FeaturesGenerated.
func FeaturesNotFull(oid, outboxes, oids string) string {
	return `coalesce(` + NotFull(oid) + `, (SELECT format('generated column %I', attname) FROM pg_attribute
      WHERE attrelid = ` + oid + ` AND attgenerated = 's' AND (` + FeaturesGenerated(outboxes, oids) + `) = 'n' LIMIT 1))`
}
