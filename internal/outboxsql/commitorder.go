package outboxsql

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Polling publishes an aggregate's events by seq, which PostgreSQL draws at the insert. A writer that inserts its event before it locks
// the aggregate can draw first and commit last. So a deferred trigger draws seq again at the commit, when the writer holds all its locks.
// It takes no lock of its own, because that would make working transactions deadlock.

const commitOrderTrigger = "tidegate_commit_order"

// ownColumns is the condition that the table c has the columns of an outbox of migrate, as copies made with LIKE do too.
const ownColumns = `ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid) @> ANY (VALUES
        ('{id,aggregate_type,aggregate_id,event_type,aggregate_version,payload,headers,traceparent,created_at}'::text[]),
        ('{id,feature_id,feature_version,event_type,routing_key,schema_version,created_at}'))`

// mayRedraw returns the condition that a table is an outbox of migrate, and that its owner's UPDATE of seq neither fails nor has another effect.
// So no key, rule, policy, trigger or unsafe expression may concern it, and no publication may refuse it.
// parts is a list or a query of the table and its partitions.
func mayRedraw(table, parts string) string {
	return `EXISTS (SELECT FROM pg_class c JOIN pg_attribute s ON s.attrelid = c.oid AND s.attname = 'seq' AND s.attidentity = 'a'
      WHERE c.oid = ` + table + ` AND NOT c.relforcerowsecurity AND NOT c.relhasrules AND ` + ownColumns + `
      AND has_table_privilege(c.relowner, c.oid, 'UPDATE') AND has_table_privilege(c.relowner, c.oid, 'SELECT')
      AND has_schema_privilege(c.relowner, c.relnamespace, 'USAGE')
      AND NOT EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype IN ('p', 'f') AND s.attnum = ANY (conkey))
      AND NOT EXISTS (SELECT FROM pg_class p JOIN pg_attribute a ON a.attrelid = p.oid AND a.attname = 'seq' WHERE p.oid IN (` + parts + `) AND (
        EXISTS (SELECT FROM pg_trigger WHERE tgrelid = p.oid AND tgtype & 16 <> 0 AND tgenabled <> 'D' AND CASE
          WHEN tgisinternal AND tgconstraint <> 0 THEN (SELECT confrelid = p.oid AND a.attnum = ANY (confkey) FROM pg_constraint WHERE oid = tgconstraint)
          ELSE tgattr = '' OR a.attnum = ANY (tgattr) END)
        OR p.relkind <> 'p' AND p.relreplident <> 'f'
          AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = p.oid AND indimmediate AND (indisreplident OR indisprimary AND p.relreplident = 'd'))
        OR EXISTS (SELECT FROM pg_publication_rel r WHERE prrelid = p.oid AND coalesce(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NOT NULL
          AND (SELECT pubupdate FROM pg_publication WHERE oid = prpubid))
        OR ` + hasUnsafeExpression + `)))`
}

// hasUnsafeExpression is the condition that an UPDATE of the table p evaluates an expression which may depend on the role or the search_path.
// The trigger's function has other ones than the writer. Only immutable functions in C are safe; 12 and 13 are the languages internal and c.
const hasUnsafeExpression = `EXISTS (SELECT FROM (
            SELECT conbin::text FROM pg_constraint WHERE conrelid = p.oid AND contype = 'c'
            UNION ALL SELECT concat(indexprs, indpred) FROM pg_index WHERE indrelid = p.oid
            UNION ALL SELECT partexprs::text FROM pg_partitioned_table WHERE partrelid = p.oid) AS e (tree)
          WHERE strpos(tree, '{SQLVALUEFUNCTION') > 0 OR EXISTS (SELECT FROM regexp_matches(tree, 'funcid ([0-9]+)', 'g') AS called
            WHERE (SELECT provolatile <> 'i' OR prolang NOT IN (12, 13) FROM pg_proc WHERE oid = called[1]::oid)))`

// redraws returns the condition that the trigger of a table works, in each of its partitions too.
func redraws(table string) string {
	return `NOT EXISTS (SELECT FROM (` + pgcatalog.Parts(table) + `) AS every WHERE NOT EXISTS (
      SELECT FROM pg_trigger JOIN pg_proc f ON f.oid = tgfoid WHERE tgrelid = every.id AND tgname = '` + commitOrderTrigger + `'
      AND tgenabled IN ('O', 'A') AND proowner = (SELECT relowner FROM pg_class WHERE oid = ` + table + `)))`
}

// redrawSettings keep the function from reading a small table whole, which would make SERIALIZABLE writers conflict with each other,
// and from planning or compiling its queries of the catalog again for each commit.
const redrawSettings = "SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan"

// redrawBody returns the body of the trigger's function. It runs as the table's owner, because a writer may have only INSERT.
//
//   - It must never fail a commit, whatever a migration has done to the table. An exception handler around the UPDATE would cost a
//     transaction id for each row, so it asks the catalog instead, once in a transaction.
//   - Every role may execute it, or a later owner of the table could create no partition. So it touches only tables of its own owner.
//   - If the session has drawn no seq, as in a restore, currval fails, and the rows keep the values that they came with.
//   - It finds the row by ctid, which takes no predicate lock, and created_at selects the partition. Only a row that its transaction
//     has updated needs an index. That must not be the one of seq, whose last page all SERIALIZABLE writers would lock.
func redrawBody() string {
	return `
DECLARE
  outbox regclass := coalesce(pg_partition_root(TG_RELID), TG_RELID);
  verdict text := 'tidegate.redraws_' || TG_RELID;
  changed bigint;
BEGIN
  IF (SELECT pg_get_userbyid(relowner) FROM pg_class WHERE oid = outbox) IS DISTINCT FROM current_user THEN
    RETURN NULL;
  END IF;
  IF coalesce(current_setting(verdict, true), '') = '' THEN
    BEGIN
      PERFORM currval(pg_get_serial_sequence(outbox::text, 'seq'));
      PERFORM set_config(verdict, ` + mayRedraw("outbox", "outbox, TG_RELID") + `::text, true);
    EXCEPTION WHEN OTHERS THEN
      PERFORM set_config(verdict, 'false', true);
    END;
  END IF;
  IF current_setting(verdict) = 'true' AND current_setting('transaction_read_only') = 'off' THEN
    EXECUTE format('UPDATE %s SET seq = DEFAULT WHERE ctid = $1 AND tableoid = $2 AND created_at = $3', outbox) USING NEW.ctid, TG_RELID, NEW.created_at;
    GET DIAGNOSTICS changed = ROW_COUNT;
    IF changed = 0 THEN
      EXECUTE format('UPDATE %s SET seq = DEFAULT WHERE id = $1 AND seq + 0 = $2', outbox) USING NEW.id, NEW.seq;
    END IF;
  END IF;
  RETURN NULL;
END`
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

// commitOrderBlock applies layout to all but the table's name, whose spaces must stay.
func (s Spec) commitOrderBlock(layout func(string) string) string {
	head := layout("DECLARE\n  tbl regclass :=") + " " + Literal(s.Quoted())
	if !s.wantsCommitOrder() {
		return head + layout(dropCommitOrder)
	}
	return head + layout(`;
  t record;
BEGIN
  IF NOT `+mayRedraw("tbl", pgcatalog.Parts("tbl"))+`
    OR `+redraws("tbl")+` THEN
    RETURN;
  END IF;
  SET LOCAL lock_timeout = '2s';
  SELECT format('%s.%I()', relnamespace::regnamespace, ('tidegate_order_' || relname)::name) AS redraw, relowner::regrole AS owner
    INTO t FROM pg_class WHERE oid = tbl;
  EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER `+redrawSettings+` AS %L',
    t.redraw, `+pgquote.Dollar("redraw", redrawBody())+`);
  EXECUTE format('ALTER FUNCTION %s OWNER TO %s', t.redraw, t.owner);
  IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tbl AND tgname = '`+commitOrderTrigger+`') THEN
    EXECUTE format('DROP TRIGGER `+commitOrderTrigger+` ON %s', tbl);
  END IF;
  EXECUTE format('CREATE CONSTRAINT TRIGGER `+commitOrderTrigger+` AFTER INSERT ON %s DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION %s', tbl, t.redraw);
END`)
}

// dropCommitOrder ends the block that drops the trigger. Its function stays if a renamed table uses it too, or if it is a former owner's.
const dropCommitOrder = `;
  redraw regprocedure := (SELECT tgfoid FROM pg_trigger WHERE tgrelid = tbl AND tgname = '` + commitOrderTrigger + `');
BEGIN
  IF redraw IS NOT NULL THEN
    SET LOCAL lock_timeout = '2s';
    EXECUTE format('DROP TRIGGER ` + commitOrderTrigger + ` ON %s', tbl);
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = redraw) AND (SELECT pg_has_role(proowner, 'USAGE') FROM pg_proc WHERE oid = redraw) THEN
      EXECUTE format('DROP FUNCTION %s', redraw);
    END IF;
  END IF;
END`

// CommitOrder says whether a table draws seq at the commit.
type CommitOrder struct {
	// Possible means that the table does so once the block of CommitOrderBlock has run.
	Possible bool
	// Missing means that it is possible, and that the block has yet to run.
	Missing bool
	// Needless means that the table has the trigger, and that the block would drop it.
	Needless bool
}

// ReadCommitOrder reads the state of the trigger from the catalog. It needs no privilege, and takes no lock.
func (s Spec) ReadCommitOrder(ctx context.Context, q Querier) (CommitOrder, error) {
	query := "SELECT " + mayRedraw("tbl", pgcatalog.Parts("tbl")) + ", " + redraws("tbl") +
		", EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tbl AND tgname = '" + commitOrderTrigger + "') FROM (SELECT (" + oidOfName + ") AS tbl) AS named"
	var fits, works, exists bool
	if err := q.QueryRow(ctx, query, s.Name).Scan(&fits, &works, &exists); err != nil {
		return CommitOrder{}, fmt.Errorf("read triggers of %s: %w", s.Name, err)
	}
	if !s.wantsCommitOrder() {
		return CommitOrder{Needless: exists}, nil
	}
	return CommitOrder{Possible: fits, Missing: fits && !works}, nil
}
