package grants

import (
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// identifyFeatures gives REPLICA IDENTITY FULL to the feature tables that are about to be published, so that the WAL says where a feature was.
// A table that is published already keeps the identity that its owner has chosen. tables is an expression for a regclass[].
func (s *script) identifyFeatures(tables string) {
	s.comment("A table that joins this publication gets REPLICA IDENTITY FULL: updates and deletes then write the old row to the WAL, which tells the",
		"bridge where a feature was. That needs a brief exclusive lock. If the table is busy for 2 s, the script stops: run it again then.",
		"From PostgreSQL 18 on, a table keeps its identity if a generated column would make its updates fail. Do not add a virtual one later.")
	s.privileged(`DECLARE
  wanted regclass;
  part regclass;
  not_full text;
BEGIN
  SET LOCAL lock_timeout = '2s';
  FOREACH wanted IN ARRAY %[1]s LOOP
    CONTINUE WHEN EXISTS (SELECT FROM pg_publication p WHERE pubname = %[2]s AND %[3]s);
    not_full := %[4]s;
    IF not_full IS NOT NULL THEN
      RAISE WARNING '%% keeps its replica identity: with FULL, UPDATE fails because of %%', wanted, not_full
        USING HINT = 'Let the application write previous_place with each move.';
      CONTINUE;
    END IF;
    FOR part IN SELECT oid FROM pg_class WHERE oid IN (%[5]s) AND relreplident <> 'f' ORDER BY oid <> wanted LOOP
      EXECUTE format('ALTER TABLE %%s REPLICA IDENTITY FULL', part);
    END LOOP;
  END LOOP;
END`, tables, pgquote.Literal(s.ofFeatures.name), pgcatalog.Holds("p", "wanted"),
		pgcatalog.FeaturesNotFull("wanted", pgquote.Literal(s.cfg.Slot.Publication), "SELECT unnest("+tables+")"), pgcatalog.Parts("wanted"))
}
