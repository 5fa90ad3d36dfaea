package migrations

import (
	_ "embed" // for capture.sql
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/anonymous"
	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

//go:embed capture.sql
var captureSQL string

//go:embed capture_waiting.sql
var waitingSQL string

// uncaptured holds changes that could not be written to their outbox.
const uncaptured = Schema + ".uncaptured"

// captureSettings make events independent of the writer's settings.
var captureSettings = []string{
	"search_path = pg_catalog, pg_temp", "row_security = off", // a policy must not hide truncated rows
	"TimeZone = 'UTC'", "DateStyle = 'ISO'", "IntervalStyle = 'postgres'", "extra_float_digits = 1", "bytea_output = 'hex'", "lc_monetary = 'C'",
}

// planSettings keep a plan that was made for a small table from reading all of it once it has grown.
const planSettings = " SET enable_seqscan = off SET jit = off"

// captureScript writes the SQL that captures the changes of one table.
//
// The triggers run once for a statement, in a subtransaction. More than 64 of those in one transaction slow down concurrent readers, so one
// statement for many rows is cheaper than a loop. A removal has the row's last values, and its last version plus 1. A row whose key
// changes is removed and created. The triggers write no routing_key, so an outbox of features with geometry: none gets no cells.
type captureScript struct {
	Capture  // with defaults
	table    *table
	outbox   *table
	features bool
	warnings []string
	tenant   tenant
	geometry string // the features' geometry column
	gis      string // the schema of PostGIS, or ""
	missing  string // the SQL that creates missing objects in the schema tidegate
}

// value is what the triggers write into a column of the outbox. Its SQL reads a changed row o and n, before and after the change. Either
// is null if the row was created or removed.
type value struct{ column, sql string }

const (
	// Random ids, but ascending within a statement: that saves a third of the time to insert many rows. A row whose key changes has two.
	// 140737488355328 is 2^47, with which to_hex always gives the 12 digits that end a UUID.
	eventID      = "(random_id || to_hex(140737488355328 + 2 * coalesce(o.at, n.at) + CASE WHEN o.key IS NULL THEN 1 ELSE 0 END))::uuid"
	eventType    = "CASE WHEN n.key IS NULL THEN removed WHEN o.key IS NULL THEN created ELSE changed END"
	eventVersion = "coalesce(n.version, o.version + 1)"

	// The bytes are compared, because the equality of PostGIS ignores some differences.
	previousPlace = "CASE WHEN n.key IS NULL OR o.key IS NOT NULL AND o.geom::bytea IS DISTINCT FROM n.geom::bytea THEN tidegate.previous_place(o.geom) END"

	// A bare r would be a column of that name, if there is one.
	featureRows = "(SELECT row_number() OVER () AS at, {id} AS key, {version} AS version, {geometry} AS geom, coalesce(r.*) AS whole{tenant} FROM {rows} AS r)"

	// A payload above 1 MB could not be published. The first condition spares ordinary payloads the conversion to text, in which a byte can
	// take six. OFFSET 0 makes the planner compute a payload once.
	payloadRows = "(SELECT row_number() OVER () AS at, {key} AS key, {id} AS id, {version} AS version, p.payload{tenant},\n" +
		"                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large\n" +
		"                     FROM {rows} AS r, LATERAL (SELECT {payload} AS payload OFFSET 0) AS p)"
)

func (s *captureScript) writesPlaces() bool {
	return s.features && s.outbox.column("previous_place") != nil
}

// values returns what the triggers write, besides the tenant.
func (s *captureScript) values() []value {
	var list []value
	if id := s.outbox.column("id"); id != nil && id.UUID {
		list = append(list, value{"id", eventID})
	}
	if s.features {
		list = append(list, value{"feature_id", "coalesce(n.key, o.key)"}, value{"feature_version", eventVersion}, value{"event_type", eventType})
		if s.writesPlaces() {
			list = append(list, value{"previous_place", previousPlace})
		}
		return list
	}
	list = append(list, value{"aggregate_type", pgquote.Literal(s.AggregateType)}, value{"aggregate_id", "coalesce(n.id, o.id)"}, value{"event_type", eventType})
	if s.Version != "" && s.outbox.column("aggregate_version") != nil {
		list = append(list, value{"aggregate_version", eventVersion})
	}
	list = append(list, value{"payload", "CASE WHEN coalesce(n.large, o.large) THEN '{}' ELSE coalesce(n.payload, o.payload) END"})
	if s.outbox.column("headers") != nil {
		version := fmt.Sprintf(`"Schema-Version": "%d"`, s.SchemaVersion)
		list = append(list, value{"headers", "CASE WHEN coalesce(n.large, o.large) THEN '{" + version + `, "Payload-Omitted": "too large"}'::jsonb ELSE '{` + version + "}' END"})
	}
	return list
}

// source is where changed rows are read from, before and after the change. variables defines the variables of the trigger
// function, if they are not PL/pgSQL variables. relation is the OID of the changed table.
type source struct{ variables, relation, old, new, join string }

// PostgreSQL appends the two versions of an updated row to both transition tables at once. One statement can change a row several times, so
// position and key pair them. A row whose key changes is removed and created. If a trigger suppresses the new version of a row that moves to
// another partition, positions differ from there on, and only the key counts.
const (
	created = "RIGHT JOIN {new} AS n ON false"
	updated = "FULL JOIN {new} AS n ON n.key = o.key AND (n.at = o.at OR (SELECT count(*) FROM old_rows) <> (SELECT count(*) FROM new_rows))"
	removed = "LEFT JOIN {new} AS n ON false"
	waited  = "FULL JOIN {new} AS n ON n.key = o.key" // one row
)

const variables = "(SELECT $1 AS random_id, $2 AS created, $3 AS changed, $4 AS removed) AS v, "

// events returns the statement that writes the events of all changes. column returns the SQL that reads a column of the table's row r.
func (s *captureScript) events(from source, column func(name string) string) string {
	rows, differs := payloadRows, "n.payload <> o.payload"
	if s.features {
		rows, differs = featureRows, "n.whole *<> o.whole"
	}
	id, key := s.table.key(), s.table.key()
	if len(s.ID) > 0 {
		id, key = s.ID, append(key, s.ID...) // a row that moves to another aggregate is removed from the former
	}
	tenant := ""
	if own := s.tenant.from; own != nil {
		tenant, key = ", "+column(own.Name)+" AS tenant", append(key, own.Name) // likewise for another tenant
	}
	version := "NULL::bigint"
	if s.Version != "" {
		version = "coalesce(" + column(s.Version) + ", 0)"
	}

	side := func(table string) string {
		return strings.NewReplacer("{rows}", table, "{key}", text(key, column), "{id}", s.id(id, column), "{version}", version,
			"{geometry}", s.shape(column), "{payload}", s.payload(column), "{tenant}", tenant).Replace(rows)
	}

	var columns, list []string
	for _, v := range append(s.values(), s.tenant.values(from.relation)...) {
		columns, list = append(columns, v.column), append(list, v.sql)
	}
	order := ""
	if from.join == updated || from.join == waited {
		order = "\n             ORDER BY coalesce(o.at, n.at), o.key IS NULL"
	}

	return "INSERT INTO " + s.outbox.ident() + " (" + strings.Join(columns, ", ") + ")" +
		"\n            SELECT " + strings.Join(list, ",\n                   ") +
		"\n              FROM " + from.variables + side(from.old) + " AS o" +
		"\n              " + strings.Replace(from.join, "{new}", side(from.new), 1) +
		"\n             WHERE n.key IS NULL OR o.key IS NULL OR " + differs + order
}

// text returns the SQL for columns as text: of several columns as an array, as the bridge writes keys.
func text(names []string, column func(string) string) string {
	var list []string
	for _, name := range names {
		list = append(list, column(name)+"::text")
	}
	if len(list) == 1 {
		return list[0]
	}
	return "ARRAY[" + strings.Join(list, ", ") + "]::text"
}

// id returns the SQL for the id to write. A feature's has the type of its column, so that it fits into feature_id.
func (s *captureScript) id(names []string, column func(string) string) string {
	if s.features && len(names) == 1 {
		return column(names[0])
	}
	sql := text(names, column)
	if s.features && s.outbox.column("feature_id").Array {
		sql += "[]"
	}
	return sql
}

func (s *captureScript) shape(column func(string) string) string {
	if !s.features {
		return ""
	}
	return column(s.geometry) + "::" + pgquote.Ident(s.gis) + ".geometry"
}

// payload returns the SQL for an object of the captured columns. A function has at most 100 arguments.
func (s *captureScript) payload(column func(string) string) string {
	var b strings.Builder
	for i, field := range s.Columns {
		name, source := s.field(field)
		switch {
		case i == 0:
			b.WriteString("jsonb_build_object(")
		case i%50 == 0:
			b.WriteString(") || jsonb_build_object(")
		default:
			b.WriteString(", ")
		}
		b.WriteString(pgquote.Literal(name) + ", " + column(source))
	}
	return b.String() + ")"
}

// field returns the name in the payload and the column of an element of Columns.
func (s *captureScript) field(text string) (name, column string) {
	name, column, renamed := strings.Cut(text, "=")
	if !renamed || s.table.column(text) != nil {
		return text, text
	}
	return name, column
}

func direct(name string) string { return "r." + pgquote.Ident(name) }

// create returns the SQL that creates function and triggers. It can run again. The lock waits for statements that still use the former
// function: their events are then written, or wait in a table. It needs a transaction. For an insert or a delete, one transition table stands on
// both sides, and the join on false makes the absent side NULL.
func (s *captureScript) create() string {
	// A TRUNCATE also fires the triggers of partitions that have them, and those of tables that inherit. The result is NULL if there is
	// no row to read, which row security then cannot hide. A partition of another owner may be readable only through the table.
	truncated := "CASE WHEN pg_relation_size(TG_RELID) > 0 THEN 'ONLY ' || TG_RELID::regclass END"
	mayHaveMoved := "false"
	if s.table.kind == "p" {
		mayHaveMoved = "TG_OP = 'INSERT'"
		truncated = `(
            SELECT format('(SELECT * FROM %s WHERE tableoid = ANY (%L))',
                          CASE WHEN has_table_privilege(TG_RELID, 'SELECT') THEN TG_RELID::regclass ELSE captured END, array_agg(relid::oid))
              FROM pg_partition_tree(TG_RELID)
             WHERE isleaf AND pg_relation_size(relid) > 0 AND relid NOT IN (
                SELECT below.relid FROM pg_partition_tree(TG_RELID) AS part JOIN pg_trigger ON tgrelid = part.relid, pg_partition_tree(part.relid) AS below
                 WHERE part.level > 0 AND (tgname, tgfoid) IN (SELECT tgname, tgfoid FROM pg_trigger WHERE tgrelid = TG_RELID AND tgname = TG_NAME)
                   AND tgenabled::text IN ('A', CASE current_setting('session_replication_role') WHEN 'replica' THEN 'R' ELSE 'O' END))
            HAVING count(*) > 0)`
	}
	body := strings.NewReplacer(
		"{truncated_rows}", truncated,
		"{revision}", strconv.Itoa(capture.Revision),
		"{truncating}", capture.Truncating,
		"{moving}", moving,
		"{may_have_moved}", mayHaveMoved,
		"{is_inserted}", s.hasOldKey("new_rows"),
		"{table}", pgquote.Literal(s.table.ident()),
		"{function}", s.table.functionName(),
		"{look_for_differences}", s.lookForDifferences(),
		"{corrections}", s.corrections(),
		"{inserted}", s.events(source{"", "TG_RELID", "new_rows", "new_rows", created}, direct),
		"{updated}", s.events(source{"", "TG_RELID", "old_rows", "new_rows", updated}, direct),
		"{deleted}", s.events(source{"", "TG_RELID", "old_rows", "old_rows", removed}, direct),
		"{truncated}", pgquote.Dollar("events", s.events(source{variables, "$5", `"truncated rows"`, `"truncated rows"`, removed}, direct)),
	).Replace(captureSQL)
	function := s.table.functionName()
	return s.missing +
		"LOCK TABLE " + s.table.ident() + " IN SHARE ROW EXCLUSIVE MODE;\n" +
		"CREATE OR REPLACE FUNCTION " + function + "() RETURNS trigger\n" +
		"LANGUAGE plpgsql SECURITY DEFINER SET " + strings.Join(captureSettings, " SET ") + planSettings + " AS " + pgquote.Dollar("capture", body) + ";\n" +
		"REVOKE ALL ON FUNCTION " + function + "() FROM PUBLIC;\n" + anonymous.RevokeFunction(function+"()") +
		"ALTER FUNCTION " + function + "() OWNER TO " + pgquote.Ident(s.table.owner) + "; -- with whose privileges it runs\n" +
		"COMMENT ON FUNCTION " + function + "() IS " + pgquote.Literal(s.table.name) + "; -- for tidegate doctor, if the table is dropped\n" +
		s.createRetry() + s.table.createTriggers(function)
}

var captureTriggers = []struct{ name, when, rows string }{
	{"tidegate_capture_insert", "AFTER INSERT", "REFERENCING NEW TABLE AS new_rows "},
	{"tidegate_capture_update", "AFTER UPDATE", "REFERENCING OLD TABLE AS old_rows NEW TABLE AS new_rows "},
	{"tidegate_capture_delete", "AFTER DELETE", "REFERENCING OLD TABLE AS old_rows "},
	{"tidegate_capture_truncate", "BEFORE TRUNCATE", ""},
}

// createTriggers returns the SQL for the triggers that the table and its partitions do not have, or have disabled.
func (t *table) createTriggers(function string) string {
	var b strings.Builder
	for _, trigger := range captureTriggers {
		if slices.Contains(t.leftOver, trigger.name) {
			fmt.Fprintf(&b, "DROP TRIGGER %s ON %s;\n", trigger.name, t.ident())
		}
		if slices.Contains(t.disabled, trigger.name) {
			fmt.Fprintf(&b, "ALTER TABLE %s ENABLE TRIGGER %s;\n", t.ident(), trigger.name)
		}
		if !slices.Contains(t.triggers, trigger.name) {
			fmt.Fprintf(&b, "CREATE TRIGGER %s %s ON %s\n    %sFOR EACH STATEMENT EXECUTE FUNCTION %s();\n",
				trigger.name, trigger.when, t.ident(), trigger.rows, function)
		}
	}
	if t.kind == "p" {
		b.WriteString(t.partitionTriggers())
	}
	return b.String()
}

// removeSQL returns the SQL that drops the function, and with it its triggers on the table and on partitions.
func (t *table) removeSQL() string {
	return "BEGIN;\n" + lockTimeout + "DROP FUNCTION IF EXISTS " + t.functionName() + "(integer);\n" +
		"DROP FUNCTION IF EXISTS " + t.functionName() + "() CASCADE; -- and its triggers\nCOMMIT;\n"
}

// check returns a statement that fails if the table's values do not fit into the outbox, or if the table's owner may not write it.
// It does not read the table, which row security may forbid.
func (s *captureScript) check() string {
	rows := "(SELECT * FROM unnest(NULL::" + s.table.ident() + "[]))"
	from := source{strings.NewReplacer("$1", "''", "$2", "''", "$3", "''", "$4", "''").Replace(variables), "0::oid", rows, rows, removed}
	return "SET LOCAL ROLE " + pgquote.Ident(s.table.owner) + "; EXPLAIN " + s.events(from, direct) + "; SET LOCAL role TO DEFAULT"
}

// publishWaiting returns the SQL that writes the events of changes that wait.
func (s *captureScript) publishWaiting() string {
	body := s.fillWaiting(waitingSQL)
	return "SET LOCAL " + strings.Join(captureSettings, "; SET LOCAL ") + ";\n" +
		"SET LOCAL ROLE " + pgquote.Ident(s.table.owner) + ";\nDO " + pgquote.Dollar("waiting", body) + ";\nSET LOCAL role TO DEFAULT;\n"
}

// waitingCondition returns the condition for changes in tidegate.uncaptured of the table and its partitions.
func (t *table) waitingCondition() string {
	name := pgquote.Literal(t.ident()) + "::regclass"
	return "(relation = " + name + " OR relation IN (SELECT relid FROM pg_partition_tree(" + name + ")))"
}
