package grants

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/slot"
)

// SQLOptions holds the role and the provider that the script is for.
type SQLOptions struct {
	Role     string // "": the role in postgres.url, else DefaultName
	Provider string // one of Providers; "": the script finds out where it runs
	Flags    string // added to the next command, which the script names at its end
}

// SQL returns the script that grants the bridge access. It runs in psql or any other client, and adds only what is missing, so
// it may run again. An unknown provider is an *exitcode.Error, and so is one without slots unless the source is polled.
func SQL(c *config.Config, o SQLOptions) (string, error) {
	n, err := needsOf(c, o)
	if err != nil {
		return "", err
	}

	s := &script{needs: n}
	if s.password, err = passwordClause(c, s.role); err != nil {
		return "", err
	}

	next := "tidegate doctor" + o.Flags
	if c.Polls() {
		s.polling()
		return s.end(next), nil
	}

	s.head(append(slices.Clone(s.provider.prepare), s.provider.mind...))
	s.login()
	s.maintenanceRole()
	s.checkOwner()
	s.reads()
	s.publication()
	s.featuresPublication()
	s.publishTables()
	s.monitoring()
	s.messages()
	s.maintenance()
	s.endCommitOrder()
	return s.end(next), nil
}

// script is the SQL while it is being written.
type script struct {
	*needs
	password string // a clause of CREATE ROLE, or ""
	text     strings.Builder
}

func (s *script) comment(lines ...string) {
	r := strings.NewReplacer("{database}", copyable(s.database, "<database>"), "{role}", copyable(s.role, "<role>"))
	for _, line := range lines {
		s.text.WriteString(comments(r.Replace(line)))
	}
}

// comments returns lines as comments of SQL.
func comments(lines ...string) string {
	var text strings.Builder
	for _, line := range lines {
		text.WriteString(pgquote.Comment(line) + "\n")
	}
	return text.String()
}

// copyable returns a name that can be written without quotes in a shell, psql and pg_hba.conf. For any other name it returns
// placeholder.
func copyable(name, placeholder string) string {
	if regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`).MatchString(name) {
		return name
	}
	return placeholder
}

func (s *script) section(title string, lines ...string) {
	s.text.WriteString("\n")
	s.comment(append([]string{title}, lines...)...)
}

func (s *script) sql(statement string) {
	s.text.WriteString(pgquote.Printable(statement) + ";\n")
}

// do writes a PL/pgSQL block, with a dollar quote that the block does not contain.
func (s *script) do(format string, args ...any) {
	s.sql(block(fmt.Sprintf(format, args...)))
}

func block(body string) string { return "DO " + pgquote.Dollar("", "\n"+body+"\n") }

// head writes the introduction, with lines about the provider.
func (s *script) head(lines []string) {
	s.comment("Minimum privileges for tidegate in database {database}, printed by \"tidegate init --sql\". Safe to run again: it adds only what is missing.",
		"It makes these changes, and no others. For a first set-up, --format plain prints just the statements.")
	s.text.WriteString(comments(s.allEffects()...))
	s.text.WriteString(pgquote.ScriptHead + "\n")
	s.comment(
		"Run it in database {database}, as a superuser, or first as a role that may create roles and then as the owner of the tables:",
		"  psql -d {database} -v ON_ERROR_STOP=1 -f FILE",
		"If it stops, its earlier changes stay.",
		"The server: "+s.provider.title)
	if len(lines) > 0 {
		s.comment("Prepare it yourself, because the script does not:")
	}
	for _, line := range lines {
		s.comment("  " + line)
	}
	if s.detects {
		s.comment("The script also recognizes managed services. With --provider, it says here how to prepare yours.")
	}
	s.checkRoleName()
	s.checkSuffix()
}

func (s *script) reads() {
	if len(s.outboxes) == 0 {
		s.section("2. Read access is granted below, with each table.")
		return
	}
	s.section("2. Read access. Replication needs no SELECT on an outbox. The first start does, for rows that are older than the slot (not with",
		"slot.snapshot: skip), and so do the commands that compare tables with streams.")
	s.grantOutboxes()
	s.readFeatures()
}

func (s *script) grantOutboxes() {
	s.comment("An outbox is read as a whole, with its system columns, so SELECT on some of its columns is not enough.")
	s.sql(s.outboxes.onSchemas(s.role))
	s.do("BEGIN\n  %s\nEND", s.outboxes.ifMissing(s.role))
}

// readFeatures allows geometry look-ups.
func (s *script) readFeatures() {
	if len(s.features) == 0 {
		return
	}
	s.comment("The feature tables, to look up geometry. A feature hidden by row security would look deleted: on a table with row security, the role",
		"needs BYPASSRLS too, or feature.table must name a view whose owner sees every row.")
	s.comment("Another role may own these tables. The end of the script then says what that role has to grant.")
	for _, schema := range schemasOf(s.features.names()) {
		s.try("GRANT USAGE ON SCHEMA " + pgquote.Ident(schema) + " TO " + pgquote.Ident(s.role) + ";")
	}
	for _, feature := range s.features {
		s.try(feature.ifMissing(s.role))
	}
	s.usePostGIS()
}

// try writes a grant, in PL/pgSQL, whose refusal does not stop the script. checkGrants reports it.
func (s *script) try(grant string) {
	s.do("BEGIN\n  %s\nEXCEPTION WHEN insufficient_privilege THEN NULL;\nEND", grant)
}

// usePostGIS tries to grant what a hardened database has taken from PUBLIC.
func (s *script) usePostGIS() {
	s.do(`DECLARE
  gis name := (SELECT n.nspname FROM pg_extension e JOIN pg_namespace n ON n.oid = e.extnamespace WHERE e.extname = 'postgis');
BEGIN
  IF NOT has_schema_privilege(%[1]s, gis, 'USAGE') THEN
    EXECUTE format('GRANT USAGE ON SCHEMA %%I TO %%I', gis, %[1]s);
  END IF;
  BEGIN
    IF NOT has_table_privilege(%[1]s, quote_ident(gis) || '.spatial_ref_sys', 'SELECT') THEN
      EXECUTE format('GRANT SELECT ON %%I.spatial_ref_sys TO %%I', gis, %[1]s);
    END IF;
  EXCEPTION WHEN insufficient_privilege THEN NULL;
  END;
EXCEPTION WHEN insufficient_privilege THEN NULL;
END`, pgquote.Literal(s.role))
}

func (s *script) publication() {
	s.section("3. The publication. It must exist before the slot, which the bridge creates itself. The role that runs this must own the tables and have",
		"CREATE on the database. A new one publishes updates too if every outbox has a primary key, so that an event has the values that its",
		"transaction has committed. PostgreSQL refuses SET UNLOGGED for a table in a publication.")
	p := s.ofOutboxes
	p.create = fmt.Sprintf("IF %s THEN\n      %s;\n    ELSE\n      %s;\n    END IF",
		slot.KeyedSQL("ARRAY["+each(p.tables, tableLiteral)+"]::regclass[]"), slot.CreatePublicationSQL(p.name, p.tables, true), p.create)
	s.publish(p, "")
}

func tableLiteral(table string) string { return pgquote.Literal(pgquote.Table(table)) }

// featuresPublication creates the publication for geometry: wal, unless that would break the application's updates.
func (s *script) featuresPublication() {
	name, tables := s.ofFeatures.name, s.ofFeatures.tables
	if len(tables) == 0 {
		return
	}
	s.comment("The publication of the feature tables' changes (outboxes[].geometry: wal). It includes updates and deletes, so every table and every",
		"partition needs a replica identity, such as a primary key. Otherwise the script stops, as the application's own changes would fail.",
		"They also fail after a migration has dropped that key, until it adds another.")
	quoted := each(tables, tableLiteral)
	s.do(`DECLARE
  unfit text := (SELECT min(name) FROM (%s) AS unidentified);
BEGIN
  IF unfit IS NOT NULL THEN
    RAISE EXCEPTION '%% has no replica identity: in publication %% its updates and deletes would fail', unfit, %s
      USING HINT = 'Give it a primary key, and run this again.';
  END IF;
END`, slot.UnidentifiedSQL(pgquote.Literal(name), "ARRAY["+quoted+"]"), pgquote.Literal(name))
	s.identifyFeatures("ARRAY[" + quoted + "]::regclass[]")
	s.publish(s.ofFeatures, fmt.Sprintf(sendGenerated, pgquote.Literal(name), pgquote.Ident(name), pgcatalog.Generated("p"),
		pgcatalog.FeaturesGenerated(pgquote.Literal(s.cfg.Slot.Publication), "SELECT unnest(ARRAY["+quoted+"]::regclass[])"),
		pgcatalog.Held("p"), pgcatalog.Unidentified("t.id", pgcatalog.Generated("p"))))
}

// sendGenerated keeps the application's updates working on PostgreSQL 18 and later, or takes the publication back.
// Its arguments are the publication as a literal (1) and as an identifier (2), the publish_generated_columns that it has (3) and should
// have (4), a query for its tables (5), and an unpublished generated column in the replica identity of table t, or NULL (6).
const sendGenerated = `
  IF (SELECT %[3]s = 'n' FROM pg_publication p WHERE pubname = %[1]s) AND (%[4]s) = 's' THEN
    ALTER PUBLICATION %[2]s SET (publish_generated_columns = stored);
  END IF;
  FOR wanted IN SELECT t.id FROM pg_publication p, LATERAL (%[5]s) t WHERE pubname = %[1]s AND %[6]s IS NOT NULL LOOP
    RAISE EXCEPTION '%% has a generated column that is not published: its updates and deletes would fail', wanted USING HINT = 'tidegate doctor shows the fix.';
  END LOOP;`

// publish creates a publication, or adds tables to an existing one. The statements of then run in the same transaction.
// then is PL/pgSQL that may use the variable wanted, or "".
func (s *script) publish(p publication, then string) {
	s.privileged(`DECLARE
  wanted regclass;
BEGIN
  IF NOT EXISTS (SELECT FROM pg_publication WHERE pubname = %[1]s) THEN
    %[2]s;
  END IF;
  FOREACH wanted IN ARRAY ARRAY[%[3]s]::regclass[] LOOP
    IF EXISTS (SELECT FROM pg_publication p WHERE pubname = %[1]s AND %[5]s) THEN
      RAISE WARNING '%% is not published: the EXCEPT clause of publication %% leaves it out', wanted, %[1]s USING HINT = 'tidegate doctor shows the fix.';
    ELSIF NOT EXISTS (SELECT FROM pg_publication_tables WHERE pubname = %[1]s AND (schemaname, tablename) =
         (SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = wanted))
       AND NOT EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE p.pubname = %[1]s AND r.prrelid = wanted) THEN
      IF %[8]s AND %[7]s THEN
        SET LOCAL lock_timeout = '2s';
        EXECUTE format('ALTER TABLE %%s REPLICA IDENTITY FULL', wanted);
      END IF;
      IF (SELECT pubupdate OR pubdelete FROM pg_publication WHERE pubname = %[1]s) AND EXISTS (%[6]s) OR %[8]s THEN
        RAISE WARNING '%% is not added: it has no replica identity, so in publication %% its updates and deletes would fail', wanted, %[1]s
          USING HINT = 'tidegate doctor shows the fix.';
      ELSE
        EXECUTE format('ALTER PUBLICATION %%I ADD TABLE %%s', %[1]s, wanted);
      END IF;
    END IF;
  END LOOP;%[4]s
END`, pgquote.Literal(p.name), p.create, each(p.tables, tableLiteral), then,
		pgcatalog.Excepted("p", "wanted"), slot.UnidentifiedSQL("NULL", "ARRAY[wanted::text]"), slot.MayBeFullSQL("wanted"),
		slot.BreaksUpdatesSQL(pgquote.Literal(p.name), "wanted"))
}

func (s *script) monitoring() {
	s.section("4. With a slot and synchronous standbys, grant pg_monitor: without it, the bridge can let a commit return that no standby has.",
		"Otherwise it is optional. It lets the bridge report how long other sessions' transactions have been open, and what they wait for.")
	s.comment(pgquote.Printable("GRANT pg_monitor TO " + pgquote.Ident(s.role) + ";"))
}

// messages recommends that only the bridge may write logical messages. This takes a superuser.
// The block is written as a comment, so the script does not run it. Managed services get none.
func (s *script) messages() {
	if s.provider.name != "self" {
		return
	}
	s.section("5. Recommended up to PostgreSQL 15, as a superuser and in every database of the server. By default, every role can write messages to",
		"the WAL with pg_logical_emit_message. In those versions, a message of nearly 1 GiB stops all logical slots and crash recovery.",
		"The bridge needs it for its heartbeat. Any other program that uses it needs the GRANT too.")
	roles := pgquote.Literal(s.role)
	if len(s.maintained) > 0 {
		roles += ", " + pgquote.Literal(s.maintainer)
	}
	s.comment(strings.Split(block(fmt.Sprintf(`DECLARE
  emit regprocedure;
  member text;
BEGIN
  FOR emit IN SELECT oid FROM pg_proc WHERE proname = 'pg_logical_emit_message' LOOP
    EXECUTE format('REVOKE EXECUTE ON FUNCTION %%s FROM PUBLIC', emit);
    FOREACH member IN ARRAY ARRAY[%s] LOOP
      EXECUTE format('GRANT EXECUTE ON FUNCTION %%s TO %%I', emit, member);
    END LOOP;
  END LOOP;
END`, roles))+";", "\n")...)
}
