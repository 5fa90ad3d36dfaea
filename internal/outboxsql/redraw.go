package outboxsql

import (
	_ "embed" // for the functions
	"regexp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
)

// The two functions of the commit order run as the table's owner, because a writer may have only INSERT.
//
//   - They must never fail a statement or a commit, whatever a migration has done to the table.
//   - Every role may execute them, or a later owner of the table could create no partition. So they touch only tables of their own owner,
//     and no value whose type could have a cast of another role.
//   - Their queries name the table, because planning one for each commit would cost more than all the rest. For a renamed table, each row
//     draws again.
var (
	//go:embed commitorder_insert.sql
	atInsertSQL string
	//go:embed commitorder_commit.sql
	atCommitSQL string
)

// redrawSettings keep the functions from reading a small table whole, which would make SERIALIZABLE writers conflict with each other,
// and from planning or compiling their queries again for each commit.
const redrawSettings = "SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off" +
	" SET plan_cache_mode = force_generic_plan"

// maySearch is the condition that the functions can read others' rows by seq. A stricter isolation would hide them, and a partitioned table
// would have all its partitions locked.
const maySearch = `(current_setting('transaction_isolation') IN ('read committed', 'read uncommitted') AND TG_RELID = to_regclass(%1$L)
  AND to_regclass(%2$L) IS NOT NULL AND NOT row_security_active(TG_RELID))`

// isNamed is the condition that the row is one of the table that the functions name. It fails if no table has that name.
const isNamed = `coalesce(pg_partition_root(TG_RELID), TG_RELID) = %1$L::regclass AND pg_typeof(NEW.seq) = 'bigint'::regtype`

const isOwner = `EXISTS (SELECT FROM pg_class WHERE oid = coalesce(pg_partition_root(TG_RELID)::oid, TG_RELID) AND pg_get_userbyid(relowner) = current_user)`

// isOwn is the condition that this transaction has written the visible row t. The ids of its savepoints are younger than its own.
const isOwn = `CASE sign(age(xid(pg_current_xact_id()))::bigint - age(t.xmin)) WHEN 0 THEN true WHEN -1 THEN false
  ELSE pg_xact_status((pg_current_xact_id()::text::bigint + age(xid(pg_current_xact_id())) - age(t.xmin))::text::xid8) = 'in progress' END`

var sqlComment = regexp.MustCompile(`(?s) */\*.*?\*/\n`)

// functionFormat returns the body of a function as an argument of format. The further arguments are the table, its index of seq or NULL,
// the expressions for the aggregate of the rows t and NEW, the sequence, and the end of the names of its settings.
func functionFormat(sql string) string {
	return "#variable_conflict use_variable\n" + strings.NewReplacer(
		"%", "%%",
		"{table}", "%1$s",
		"{key}", "%3$s",
		"{new_key}", "%4$s",
		"{sequence}", "%5$L::regclass",
		"{drawn}", "'tidegate.drawn_%6$s'",
		"{decided}", "'tidegate.decided_%6$s'",
		"{is_named}", isNamed,
		"{may_search}", maySearch,
		"{is_owner}", isOwner,
		"{is_own}", isOwn,
		"{may_redraw}", "current_setting('transaction_read_only') = 'off' AND "+mayRedraw("outbox", "outbox, TG_RELID"),
		"{truncating}", capture.Truncating,
	).Replace(sqlComment.ReplaceAllString(sql, ""))
}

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
