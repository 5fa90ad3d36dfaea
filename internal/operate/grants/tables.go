package grants

import (
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// tables publishes the tables of tables[]. Each has one block, which takes effect as a whole or not at all.
func (s *script) tables() {
	if len(s.cfg.Tables) == 0 {
		return
	}
	name := s.cfg.Slot.TablesPublication
	s.section("The publication of tables. It has no column lists, which would make the application's UPDATE fail. Each table gets REPLICA IDENTITY",
		"FULL: updates and deletes then write the old row to the WAL. That needs a brief exclusive lock. If the table is busy for 2 s, the script",
		"stops and leaves it unchanged. Run it again then, and after a table was recreated (ogr2ogr -overwrite) or has got a new partition.")
	s.privileged(`BEGIN
  IF NOT EXISTS (SELECT FROM pg_publication WHERE pubname = %[1]s) THEN
    CREATE PUBLICATION %[2]s WITH (publish_via_partition_root = true);
  END IF;
  IF (SELECT to_jsonb(p) ->> 'pubgencols' = 'n' FROM pg_publication p WHERE pubname = %[1]s) THEN
    ALTER PUBLICATION %[2]s SET (publish_generated_columns = stored);
  END IF;
END`, pgquote.Literal(name), pgquote.Ident(name))
	s.usePostGIS()
	for _, t := range s.cfg.Tables {
		s.do(publishTable, pgquote.Literal(pgquote.Table(t.Table)), pgquote.Table(t.Table), pgquote.Ident(schemasOf([]string{t.Table})[0]), pgquote.Ident(s.role),
			pgquote.Literal(name), pgquote.Ident(name), pgcatalog.Parts("wanted"), pgcatalog.NotFull("wanted"), pgquote.Literal(s.role),
			pgquote.Literal(s.cfg.Slot.Publication)+", "+pgquote.Literal(s.cfg.Slot.FeaturesPublication), pgcatalog.Disagrees("p", "wanted", "'s'"))
	}
}

// publishTable never adds a table whose UPDATE would then fail, or that would stop the slot. A future partition inherits the primary key, and no other identity.
const publishTable = `DECLARE
  wanted regclass := %[1]s;
  member record;
  not_full text := %[8]s;
  other name := (SELECT min(pubname) FROM pg_publication p WHERE pubname IN (%[10]s) AND %[11]s);
BEGIN
  SET LOCAL lock_timeout = '2s';
  FOR member IN SELECT c.oid::regclass AS name, c.relreplident, c.oid = wanted OR c.relispartition AS own,
      EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate AND indisvalid AND indisprimary) AS has_primary,
      EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate AND indisvalid AND indisunique AND c.relkind = 'r') AS has_unique
    FROM pg_class c WHERE c.oid IN (%[7]s)
    ORDER BY c.oid <> wanted
  LOOP
    IF NOT (member.own AND (member.has_primary OR member.has_unique)) THEN
      RAISE EXCEPTION '%% cannot be published: it has no usable key, or is inherited from', wanted USING HINT = 'tidegate doctor shows the fix.';
    ELSIF not_full IS NULL AND member.relreplident <> 'f' THEN
      EXECUTE format('ALTER TABLE %%s REPLICA IDENTITY FULL', member.name);
    ELSIF not_full IS NOT NULL AND NOT (member.relreplident = 'd' AND member.has_primary) THEN
      RAISE EXCEPTION '%% needs its primary key as replica identity: with FULL, UPDATE fails because of %%', member.name, not_full;
    END IF;
  END LOOP;
  GRANT USAGE ON SCHEMA %[3]s TO %[4]s;
  GRANT SELECT ON %[2]s TO %[4]s;
  FOR member IN SELECT DISTINCT b.typnamespace::regnamespace AS name FROM pg_index i, pg_attribute a, pg_type t, pg_type b
    WHERE i.indrelid = wanted AND i.indisunique AND a.attrelid = wanted AND a.attnum = ANY (i.indkey) AND t.oid = a.atttypid
      AND b.oid = coalesce(nullif(t.typbasetype, 0), t.oid) AND NOT has_schema_privilege(%[9]s, b.typnamespace, 'USAGE')
  LOOP
    EXECUTE format('GRANT USAGE ON SCHEMA %%s TO %%I', member.name, %[9]s); -- it has the type of a key
  END LOOP;
  IF other IS NOT NULL THEN
    RAISE WARNING '%% is not added: publication %% sends other columns of it, which would stop the slot', wanted, other USING HINT = 'tidegate doctor shows the fix.';
  ELSIF NOT EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE p.pubname = %[5]s AND r.prrelid = wanted) THEN
    ALTER PUBLICATION %[6]s ADD TABLE ONLY %[2]s;
  END IF;
END`
