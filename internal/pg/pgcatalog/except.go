package pgcatalog

// Excepted returns the condition that FOR ALL TABLES EXCEPT leaves a table out of a publication, which is possible from PostgreSQL 19 on. The
// clause cannot name a partition: it names the root, and then applies to all partitions.
func Excepted(publication, oid string) string {
	return `EXISTS (SELECT FROM pg_publication_rel omitted WHERE omitted.prpubid = ` + publication + `.oid
      AND omitted.prrelid = ` + root(oid) + ` AND to_jsonb(omitted) ->> 'prexcept' = 'true')`
}

// root returns an expression for the OID of a partition's root, or of any other table itself.
func root(oid string) string {
	return `coalesce(pg_partition_root(` + oid + `::oid)::oid, ` + oid + `::oid)`
}

// EndExceptions returns a query for the statements that take the tables $2, a text[] of quoted names, out of the EXCEPT clause of publication $1.
// It returns no row if none of them is excepted. The statements keep the other exceptions, and the sequences.
//
// The removal of an exception leaves no trace in the catalog. So the second statement sets an option to its present value, which shows
// every later check that rows may be missing.
func EndExceptions() string {
	// to_regclass would need a privilege on the schema.
	return `WITH wanted(id) AS (SELECT ` + root("c.oid") + ` FROM unnest($2::text[]) name, parse_ident(name) parts, pg_namespace n, pg_class c
      WHERE n.nspname = parts[1]::name AND c.relnamespace = n.oid AND c.relname = parts[2]::name)
    SELECT format('ALTER PUBLICATION %1$I SET ALL TABLES%2$s%3$s; ALTER PUBLICATION %1$I SET (publish_via_partition_root = %4$s)', p.pubname,
        (SELECT ' EXCEPT (' || string_agg('TABLE ONLY ' || (pg_identify_object('pg_class'::regclass, prrelid, 0)).identity, ', ' ORDER BY prrelid) || ')'
           FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid NOT IN (TABLE wanted)),
        CASE WHEN to_jsonb(p) ->> 'puballsequences' = 'true' THEN ', ALL SEQUENCES' END, p.pubviaroot::text)
      FROM pg_publication p WHERE p.pubname = $1 AND EXISTS (SELECT FROM wanted WHERE ` + Excepted("p", "wanted.id") + `)`
}
