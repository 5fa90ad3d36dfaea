package outboxsql

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Polling publishes an aggregate's events by seq, which PostgreSQL draws at the insert. A writer that inserts its event before it locks
// the aggregate can draw first and commit last. So at the commit, when the writer holds all its locks, a deferred trigger draws seq again
// for the rows that were overtaken. It takes no lock of its own, because that would make working transactions deadlock.
//
// A second trigger decides before each insert whether the row needs the first. A function in the WHEN of that one could not: the writer
// would need the privilege to execute it, and COPY evaluates it only after it has drawn the numbers of many rows.

const (
	commitTrigger = "tidegate_commit_order"
	insertTrigger = commitTrigger + "_insert"
	isOurTrigger  = "tgname IN ('" + commitTrigger + "', '" + insertTrigger + "')"
)

// hasTriggers returns the condition that the table tbl and each of its partitions have so many of the triggers, with a condition on them and
// their function f.
func hasTriggers(count, condition string) string {
	return `NOT EXISTS (SELECT FROM (` + pgcatalog.Parts("tbl") + `) AS every WHERE ` + count + ` > (
      SELECT count(*) FROM pg_trigger JOIN pg_proc f ON f.oid = tgfoid WHERE tgrelid = every.id AND ` + isOurTrigger + `
      AND proowner = (SELECT relowner FROM pg_class WHERE oid = tbl) AND ` + condition + `))`
}

// redraws is the condition that the triggers of some release work. Up to 0.13.0, there was only the deferred one, which had no WHEN.
var redraws = hasTriggers("2 - (SELECT count(*) FROM pg_trigger WHERE tgrelid = tbl AND tgname = '"+commitTrigger+"' AND tgqual IS NULL)", "tgenabled IN ('O', 'A')")

// areCurrent is the condition that the triggers are those that the block would create for the row named of namesOf.
var areCurrent = hasTriggers("2", "tgenabled = 'A' AND starts_with(prosrc, named.mark)")

// namesOf returns the query for what the functions know about the table tbl. mark is the comment with which they begin.
// key is an expression, in which rows of one aggregate are equal. columns is an array of the columns of the aggregate's id.
func namesOf(columns string) string {
	key := func(row string) string {
		return `(SELECT format('concat(%s)', coalesce(string_agg('` + row + `.' || quote_ident(attname), ', ' ORDER BY attnum), 'NULL'))
        FROM pg_attribute WHERE attrelid = tbl AND attname = ANY (` + columns + `))`
	}
	revision := sha256.Sum256([]byte(functionFormat(atInsertSQL + atCommitSQL)))
	return `SELECT *, left(md5(qualified), 16) AS tag, format('/* %s */', md5(concat('` + hex.EncodeToString(revision[:8]) + `', qualified, seq_index, key, sequence))) AS mark FROM (
    SELECT format('%s.%I', relnamespace::regnamespace, relname) AS qualified,
      (SELECT min(format('%s.%I', i.relnamespace::regnamespace, i.relname)) FROM pg_index JOIN pg_class i ON i.oid = indexrelid
        WHERE indrelid = tbl AND i.relkind = 'i' AND indisvalid AND indpred IS NULL AND pg_get_indexdef(indexrelid, 1, false) = 'seq'
        AND pg_index_column_has_property(indexrelid, 1, 'orderable')) AS seq_index,
      ` + key("t") + ` AS key, ` + key("NEW") + ` AS new_key,
      (SELECT min(format('%s.%I', s.relnamespace::regnamespace, s.relname)) FROM pg_depend JOIN pg_class s ON s.oid = objid AND s.relkind = 'S'
        JOIN pg_attribute ON attrelid = tbl AND attnum = refobjsubid AND attname = 'seq'
        WHERE classid = 'pg_class'::regclass AND refclassid = classid AND refobjid = tbl) AS sequence
    FROM pg_class WHERE oid = tbl) AS facts`
}

// aggregateColumns returns an SQL array of columns in which the rows of one aggregate agree. It may be empty.
func (s Spec) aggregateColumns() string {
	ids, _, _ := s.likelyAggregate()
	columns := ids[:1]
	if id := s.Fields["aggregate_id"]; len(id.Columns) > 0 && whole(s.Fields["aggregate_type"]) {
		columns = id.Columns
	}
	return "ARRAY[" + List(columns, Literal) + "]::text[]"
}

// wantsCommitOrder reports whether the configuration polls the table by seq. An id must not change, or a slot would send another one.
func (s Spec) wantsCommitOrder() bool {
	order := s.OrderBy
	if len(order) > 0 && order[0] == s.Due {
		order = order[1:]
	}
	bySeq := len(s.OrderBy) == 0 || len(order) > 0 && order[0] == Seq
	return (s.Marks || s.Deletes) && bySeq && cmp.Or(s.Fields["id"].Column, s.Columns.ID) != Seq
}

// CommitOrderBlock returns a PL/pgSQL block that creates the trigger if the table can have it, and is polled by seq. For a source that does not
// need the trigger, the block drops it. It locks the table only if it changes something.
func (s Spec) CommitOrderBlock() string {
	return s.commitOrderBlock(func(sql string) string { return sql })
}

// CommitOrderSQL returns that block as a statement of one line.
func (s Spec) CommitOrderSQL() string {
	return "DO " + pgquote.Dollar("", s.commitOrderBlock(func(sql string) string { return strings.Join(strings.Fields(sql), " ") }))
}

// commitOrderBlock applies layout to all but the names of table and columns, whose spaces must stay.
func (s Spec) commitOrderBlock(layout func(string) string) string {
	head := layout("DECLARE\n  former record;\n  tbl regclass :=") + " " + Literal(s.Quoted())
	if !s.wantsCommitOrder() {
		return head + layout(";\nBEGIN"+dropCommitOrder+"\nEND")
	}
	return head + layout(";\n  id_columns text[] :=") + " " + s.aggregateColumns() + layout(`;
  owner regrole := (SELECT relowner FROM pg_class WHERE oid = tbl);
  named record;
  home record;
  routine record;
BEGIN
  `+namesOf("id_columns")+` INTO named;
  IF NOT `+mayRedraw("tbl", pgcatalog.Parts("tbl"))+`
    OR `+areCurrent+` THEN
    RETURN;
  END IF;
  `+homeOfFunctions+` INTO home;
  IF NOT FOUND THEN
    RAISE WARNING 'triggers not created: their functions must belong to %, which may not create anything in the schema of %', owner, tbl
      USING HINT = format('Run GRANT CREATE ON SCHEMA %s TO %s, and then this script again. You can revoke it afterwards.',
        (SELECT relnamespace::regnamespace FROM pg_class WHERE oid = tbl), owner);
    RETURN;
  END IF;
  SET LOCAL lock_timeout = '2s';`+dropCommitOrder+`
  FOR routine IN SELECT * FROM (VALUES
    (home.at_insert, `+pgquote.Dollar("insert", functionFormat(atInsertSQL))+`),
    (home.at_commit, `+pgquote.Dollar("commit", functionFormat(atCommitSQL))+`)) AS functions (name, body)
  LOOP
    EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER `+redrawSettings+` AS %L',
      routine.name, named.mark || format(routine.body, named.qualified, named.seq_index, named.key, named.new_key, named.sequence, named.tag));
    EXECUTE format('ALTER FUNCTION %s OWNER TO %s', routine.name, owner);
  END LOOP;
  EXECUTE format('CREATE TRIGGER `+insertTrigger+` BEFORE INSERT ON %s FOR EACH ROW
    WHEN (starts_with(current_setting(''tidegate.drawn_%s'', true), ''{2'') IS NOT TRUE) EXECUTE FUNCTION %s', tbl, named.tag, home.at_insert);
  EXECUTE format('CREATE CONSTRAINT TRIGGER `+commitTrigger+` AFTER INSERT ON %s DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN (starts_with(current_setting(''tidegate.drawn_%s'', true), ''{1'')) EXECUTE FUNCTION %s', tbl, named.tag, home.at_commit);
  EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER `+insertTrigger+`, ENABLE ALWAYS TRIGGER `+commitTrigger+`', tbl);
END`)
}

// homeOfFunctions is the query for the names of the two functions. Only a superuser can give a role a function in a schema in which that may
// create none, so the schema tidegate is the second choice.
const homeOfFunctions = `SELECT format('%I.%I()', nspname, 'tidegate_drawn_' || suffix) AS at_insert, format('%I.%I()', nspname, 'tidegate_order_' || suffix) AS at_commit
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace OR nspname = 'tidegate',
      LATERAL (SELECT CASE WHEN n.oid = relnamespace AND octet_length(relname) <= 48 THEN relname::text ELSE md5(named.qualified) END) AS own (suffix)
    WHERE c.oid = tbl AND (has_schema_privilege(relowner, n.oid, 'CREATE') OR current_setting('is_superuser') = 'on')
    ORDER BY n.oid <> relnamespace LIMIT 1`

// dropCommitOrder drops the triggers. A function stays if a renamed table uses it too, or if it is a former owner's.
const dropCommitOrder = `
  FOR former IN SELECT tgname, tgfoid FROM pg_trigger WHERE tgrelid = tbl AND ` + isOurTrigger + ` LOOP
    SET LOCAL lock_timeout = '2s';
    EXECUTE format('DROP TRIGGER %I ON %s', former.tgname, tbl);
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = former.tgfoid) AND (SELECT pg_has_role(proowner, 'USAGE') FROM pg_proc WHERE oid = former.tgfoid) THEN
      EXECUTE format('DROP FUNCTION %s', former.tgfoid::regprocedure);
    END IF;
  END LOOP;`

// CommitOrder says whether a table draws seq at the commit.
type CommitOrder struct {
	// Possible means that the table does so once the block of CommitOrderBlock has run.
	Possible bool
	// Missing means that it is possible, and that the block has yet to run.
	Missing bool
	// Outdated means that the triggers work, but that the block would replace them: they are an earlier release's, were made for
	// another name or aggregate, or do not fire under session_replication_role = replica.
	Outdated bool
	// Needless means that the table has the trigger, and that the block would drop it.
	Needless bool
}

// ReadCommitOrder reads the state of the trigger from the catalog. It needs no privilege, and takes no lock.
func (s Spec) ReadCommitOrder(ctx context.Context, q Querier) (CommitOrder, error) {
	query := "SELECT " + mayRedraw("tbl", pgcatalog.Parts("tbl")) + ", " + redraws + ", " + areCurrent +
		", EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tbl AND " + isOurTrigger + ") FROM (SELECT (" + oidOfName + ") AS tbl) AS found" +
		" LEFT JOIN LATERAL (" + namesOf(s.aggregateColumns()) + ") AS named ON true"
	var fits, works, current, exists bool
	if err := q.QueryRow(ctx, query, s.Name).Scan(&fits, &works, &current, &exists); err != nil {
		return CommitOrder{}, fmt.Errorf("read triggers of %s: %w", s.Name, err)
	}
	if !s.wantsCommitOrder() {
		return CommitOrder{Needless: exists}, nil
	}
	return CommitOrder{Possible: fits, Missing: fits && !works, Outdated: fits && works && !current}, nil
}

// OrderTrigger is a trigger of the commit order, and the SQL that drops it.
type OrderTrigger struct{ Owner, Drop string }

// ReadOrderTriggers returns the triggers of some tables. Their SQL also drops a function that no other table uses.
func ReadOrderTriggers(ctx context.Context, q Querier, tables []string) ([]OrderTrigger, error) {
	const query = `SELECT pg_get_userbyid(relowner)::text, format('DROP TRIGGER %I ON %s.%I;', tgname, relnamespace::regnamespace, relname) || CASE
			WHEN proowner = relowner AND NOT EXISTS (SELECT FROM pg_trigger other WHERE tgfoid = f.oid AND tgrelid <> c.oid AND tgparentid = 0)
			THEN format(' DROP FUNCTION %s.%I();', pronamespace::regnamespace, proname) ELSE '' END
		FROM unnest($1::text[]) AS named (name) JOIN pg_class c ON c.oid = (` + pgcatalog.OIDOfNamed + `)
		JOIN pg_trigger ON tgrelid = c.oid AND ` + isOurTrigger + ` JOIN pg_proc f ON f.oid = tgfoid ORDER BY named.name, tgname`
	rows, _ := q.Query(ctx, query, tables) // CollectRows returns its error
	triggers, err := pgx.CollectRows(rows, pgx.RowToStructByPos[OrderTrigger])
	if err != nil {
		return nil, fmt.Errorf("read triggers of the outboxes: %w", err)
	}
	return triggers, nil
}
