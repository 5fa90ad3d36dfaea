package grants

import (
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// publishTables publishes the tables of tables[]. Each has one block, which takes effect as a whole or not at all.
func (s *script) publishTables() {
	if len(s.cfg.Tables) == 0 {
		return
	}
	name := s.ofTables.name
	s.section("The publication of tables. It has no column lists, which would make the application's UPDATE fail. Each table gets REPLICA IDENTITY",
		"FULL: updates and deletes then write the old row to the WAL. From PostgreSQL 18 on, a table gets it only if its key is not enough, as with",
		"a geometry or a filter. A change of the identity needs a brief exclusive lock. If the table is busy for 2 s, the script stops and leaves it",
		"unchanged. Run it again then, and after a table was recreated (ogr2ogr -overwrite) or has got a new partition.",
		"Updates and deletes fail after a migration has dropped a key that is the identity, or with FULL, has added a virtual generated column.")
	s.privileged(`BEGIN
  IF NOT EXISTS (SELECT FROM pg_publication WHERE pubname = %[1]s) THEN
    %[3]s;
  END IF;
  IF (SELECT to_jsonb(p) ->> 'pubgencols' = 'n' FROM pg_publication p WHERE pubname = %[1]s) THEN
    ALTER PUBLICATION %[2]s SET (publish_generated_columns = stored);
  END IF;
END`, pgquote.Literal(name), pgquote.Ident(name), s.ofTables.create)
	s.usePostGIS()
	s.rememberTables()
	for i, t := range s.cfg.Tables {
		s.privilegedFor(t.Table, publishTable, pgquote.Literal(pgquote.Table(t.Table)), pgquote.Table(t.Table), pgquote.Ident(schemasOf([]string{t.Table})[0]), pgquote.Ident(s.role),
			pgquote.Literal(name), pgquote.Ident(name), pgcatalog.Parts("wanted"), pgcatalog.NotFull("wanted"), pgquote.Literal(s.role),
			pgquote.Literal(s.cfg.Slot.Publication)+", "+pgquote.Literal(s.cfg.Slot.FeaturesPublication), pgcatalog.Disagrees("p", "wanted", "'s'"),
			keyOf(t), needsFull(t), pgcatalog.Holds("p", "member.name"), pgcatalog.Excepted("p", "wanted"), s.tables[i].readIfMissing(s.role, "attname = ANY (key_columns)"))
	}
}

// keyOf returns an expression for the names of the key's columns, in publishTable.
func keyOf(t config.Table) string {
	if len(t.Key) > 0 {
		return "ARRAY[" + each(t.Key, pgquote.Literal) + "]"
	}
	return `ARRAY(SELECT attname FROM pg_index, pg_attribute
    WHERE indrelid = wanted AND indisprimary AND attrelid = wanted AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]))`
}

// needsFull returns the condition that the bridge needs more of an old row than its key. In publishTable, wanted is the table, and
// key_columns is its key.
func needsFull(t config.Table) string {
	filtered := "false"
	if len(t.Only) > 0 {
		filtered = "NOT key_columns @> ARRAY[" + each(slices.Sorted(maps.Keys(t.Only)), pgquote.Literal) + "]::name[]"
	}
	switch t.Geometry {
	case config.NoGeometry:
		return filtered
	case "":
		return filtered + ` OR EXISTS (SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid JOIN pg_proc p ON p.oid = typoutput
      WHERE attrelid = wanted AND proname IN ('geometry_out', 'geography_out'))`
	}
	return "true"
}

// publishTable never adds a table whose UPDATE would then fail, or that would stop the slot. A future partition inherits the primary key, and no other identity.
//
// From PostgreSQL 18 on, a virtual generated column makes UPDATE fail under FULL, so the key is preferred. A table that has FULL keeps it,
// also for new partitions. An identity is not replaced by an index if another publication may rely on its columns.
//
// Its arguments are:
//   - 1, 2: the table, as a literal and as an identifier; 3: its schema
//   - 4, 9: the role, as an identifier and as a literal
//   - 5, 6: the publication of tables, as a literal and as an identifier
//   - 7: a query for the table and its parts; 8: what speaks against FULL, or NULL
//   - 10: the publications of outboxes and features; 11: the condition that publication p sends other columns of the table
//   - 12: keyOf; 13: needsFull
//   - 14: the condition that p has the part in member; 15: that the EXCEPT clause of p leaves the table out
//   - 16: the grant of SELECT
const publishTable = `DECLARE
  wanted regclass := %[1]s;
  member record;
  not_full text := %[8]s;
  other name := (SELECT min(pubname) FROM pg_publication p WHERE pubname IN (%[10]s) AND %[11]s);
  key_columns name[] := %[12]s;
  needs_full boolean := current_setting('server_version_num')::int < 180000 OR (SELECT relreplident = 'f' FROM pg_class WHERE oid = wanted)
    OR %[13]s;
  by_key record;
BEGIN
  SET LOCAL lock_timeout = '2s';
  FOR member IN SELECT c.oid::regclass AS name, c.relreplident, c.oid = wanted OR c.relispartition AS own,
      EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate AND indisvalid AND indisprimary) AS has_primary,
      EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate AND indisvalid AND indisunique AND c.relkind = 'r') AS has_unique
    FROM pg_class c WHERE c.oid IN (%[7]s)
    ORDER BY c.oid <> wanted
  LOOP
    SELECT * INTO by_key FROM (SELECT relname, indisprimary,
        CASE member.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident ELSE false END AS is_identity,
        ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = indrelid AND attnotnull AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])) AS names
      FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indrelid = member.name AND NOT needs_full AND member.relreplident <> 'f'
        AND indisunique AND indimmediate AND indisvalid AND indpred IS NULL AND indexprs IS NULL
        AND (indnkeyatts = cardinality(key_columns) OR indisprimary AND member.relreplident = 'd' OR indisreplident)) i
      WHERE names @> key_columns AND key_columns <> '{}' ORDER BY is_identity DESC, indisprimary DESC, relname LIMIT 1;
    IF NOT (member.own AND (member.has_primary OR member.has_unique)) THEN
      RAISE EXCEPTION '%% cannot be published: it has no usable key, or is inherited from', wanted USING HINT = 'tidegate doctor shows the fix.';
    ELSIF by_key.is_identity THEN
      CONTINUE;
    ELSIF by_key.relname IS NOT NULL AND NOT EXISTS (SELECT FROM pg_publication p WHERE pubname <> %[5]s AND (pubupdate OR pubdelete) AND %[14]s) THEN
      EXECUTE format('ALTER TABLE %%s REPLICA IDENTITY %%s', member.name, CASE WHEN by_key.indisprimary THEN 'DEFAULT' ELSE format('USING INDEX %%I', by_key.relname) END);
    ELSIF not_full IS NULL AND member.relreplident <> 'f' THEN
      EXECUTE format('ALTER TABLE %%s REPLICA IDENTITY FULL', member.name);
    ELSIF not_full IS NOT NULL AND NOT (member.relreplident = 'd' AND member.has_primary) THEN
      RAISE EXCEPTION '%% needs its primary key as replica identity: with FULL, UPDATE fails because of %%', member.name, not_full;
    END IF;
  END LOOP;
  GRANT USAGE ON SCHEMA %[3]s TO %[4]s;
  %[16]s
  FOR member IN SELECT DISTINCT used::regnamespace AS name
    FROM pg_index i, pg_attribute a, pg_type t, pg_type b, pg_opclass o, unnest(ARRAY[b.typnamespace, o.opcnamespace]) used
    WHERE i.indrelid = wanted AND i.indisunique AND a.attrelid = wanted AND a.attnum = ANY (i.indkey) AND t.oid = a.atttypid
      AND b.oid = coalesce(nullif(t.typbasetype, 0), t.oid) AND o.oid = ANY (i.indclass) AND NOT has_schema_privilege(%[9]s, used, 'USAGE')
  LOOP
    EXECUTE format('GRANT USAGE ON SCHEMA %%s TO %%I', member.name, %[9]s); -- it has the type of a key
  END LOOP;
  IF other IS NOT NULL THEN
    RAISE WARNING '%% is not added: publication %% sends other columns of it, which would stop the slot', wanted, other USING HINT = 'tidegate doctor shows the fix.';
  ELSIF EXISTS (SELECT FROM pg_publication p WHERE pubname = %[5]s AND %[15]s) THEN
    RAISE WARNING '%% is not published: the EXCEPT clause of publication %% leaves it out', wanted, %[5]s USING HINT = 'tidegate doctor shows the fix.';
  ELSIF NOT EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE p.pubname = %[5]s AND r.prrelid = wanted) THEN
    ALTER PUBLICATION %[6]s ADD TABLE ONLY %[2]s;
  END IF;
END`
