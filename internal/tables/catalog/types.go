package catalog

// nestedTypes returns the member types(oid, in_range) of a WITH RECURSIVE. It holds the types whose OIDs the query seed lists, and those within
// them: below domains, arrays, ranges and composite types, which include the row types of tables. in_range means that the way there leads through
// a range. Built-in types are left out, because they never change. OFFSET 0 makes the planner look each type up in an index.
func nestedTypes(seed string) string {
	return `types(oid, in_range) AS (
	SELECT type, false FROM (` + seed + `) seed(type) WHERE type >= 16384
	UNION
	SELECT part, in_range OR typtype = 'r' FROM types, LATERAL (SELECT typtype, typrelid FROM pg_type t WHERE t.oid = types.oid OFFSET 0) t, LATERAL (
		SELECT refobjid FROM pg_depend WHERE classid = 'pg_type'::regclass AND objid = types.oid AND refclassid = classid
		UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0 OFFSET 0) x(part)
	 WHERE part >= 16384)`
}

// typeLayouts is an expression for the input of Signature.Types. It follows nestedTypes, and is NULL if there is nothing to record.
//
// PostgreSQL sends a composite value without the names of its attributes, which come from the catalog. So until the snapshot that an
// altered type causes, a message can have such a value as text, or under other names.
//
// A dropped attribute keeps its number, so one that was replaced under its name, or added and dropped again, leaves a trace. The labels of
// an enum count only within a range. There changes.LabelFinder cannot see whether a new label had another name at first.
const typeLayouts = `(SELECT string_agg(concat_ws(' ', t.oid,
		(SELECT string_agg(attnum || '/' || atttypid, ' ' ORDER BY attnum) FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0),
		(SELECT string_agg(e.oid::text, ' ' ORDER BY e.oid) FROM pg_enum e WHERE enumtypid = t.oid)), ', ' ORDER BY t.oid, in_range)
	FROM types JOIN pg_type t USING (oid) WHERE typtype = 'c' OR typtype = 'e' AND in_range)`
