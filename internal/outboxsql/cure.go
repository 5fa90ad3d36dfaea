package outboxsql

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// withLockTimeout returns one statement that runs several in a transaction. It fails if it has to wait for a lock, because the application's
// statements would queue behind it.
func withLockTimeout(statements ...string) string {
	return "DO " + pgquote.Dollar("", " BEGIN SET LOCAL lock_timeout = '2s'; "+strings.Join(statements, "; ")+"; END ")
}

// AddColumn returns one statement that adds an identity column. It does not go through the table, so the existing rows all get 0. An
// identity needs no grant, while a default with nextval would fail the application's inserts. name must not need quotes.
func AddColumn(table, name string) string {
	alter := "ALTER TABLE " + Quote(table)
	return withLockTimeout(
		alter+" ADD COLUMN "+name+" bigint NOT NULL DEFAULT 0",
		alter+" ALTER "+name+" DROP DEFAULT",
		alter+" ALTER "+name+" ADD GENERATED ALWAYS AS IDENTITY",
	)
}

// AddCreated returns one statement that adds a column for created_at. The default follows the column, so the existing rows stay NULL and
// keep their message ids. name must not need quotes.
func AddCreated(table, name string) string {
	alter := "ALTER TABLE " + Quote(table)
	return withLockTimeout(
		alter+" ADD COLUMN IF NOT EXISTS "+name+" timestamptz", // the fix for ids that can repeat adds it too
		alter+" ALTER "+name+" SET DEFAULT now()",
	)
}

// FreeName returns the name for a column that is to be added: the usual one, with a number if that is taken.
func (t *Table) FreeName(usual string) string {
	name := usual
	for n := 2; t.Has(name); n++ {
		name = usual + strconv.Itoa(n)
	}
	return name
}

// MakeGrow returns the statement after which an existing column grows, or "" if there is none.
func (t *Table) MakeGrow(column string) string {
	switch g := t.GrowthOf(column); {
	case g.Nullable:
	case g.Filler == ByCachedSequence:
		return withLockTimeout("ALTER SEQUENCE " + g.Sequence + " CACHE 1")
	case g.Filler == ByTransactionStart && !g.Checked: // a later time could fail CHECK (due_at >= created_at)
		return withLockTimeout("ALTER TABLE " + t.Quoted() + " ALTER " + ident(column) + " SET DEFAULT clock_timestamp()")
	}
	return ""
}

// AllowNull returns the statement after which a column is NULL in a row whose insert leaves it out.
// It returns "" if the table may refuse such a row.
func (t *Table) AllowNull(column string) string {
	if g := t.GrowthOf(column); g.Keyed || g.Checked {
		return ""
	}
	return withLockTimeout("ALTER TABLE " + t.Quoted() + " ALTER " + ident(column) + " DROP NOT NULL, ALTER " + ident(column) + " DROP DEFAULT")
}

// IndexOn returns the statements that create an index on a column, which may be yet to be added, without blocking writers for long. A
// partitioned table refuses CONCURRENTLY, but adopts the indexes that its partitions have.
func IndexOn(ctx context.Context, q Querier, table, column string) (statements []string, err error) {
	query := `SELECT c.relkind = 'p', ARRAY(SELECT (pg_identify_object('pg_class'::regclass, leaf.relid, 0)).identity
		FROM pg_partition_tree(c.oid) leaf WHERE leaf.level > 0 AND pg_relation_size(leaf.relid) > 0 AND NOT EXISTS (SELECT FROM ` + validIndexesOf("leaf.relid") + ` i
			WHERE i.indpred IS NULL AND i.indnatts = 1 AND NOT i.indisunique
			AND pg_get_indexdef(i.indexrelid, 1, false) = quote_ident($2)) ORDER BY 1)
		FROM pg_class c WHERE c.oid = (` + oidOfName + ")"
	var partitioned bool
	var lacking []string
	if err := q.QueryRow(ctx, query, table, column).Scan(&partitioned, &lacking); err != nil {
		return nil, fmt.Errorf("read partitions of %s: %w", table, err)
	}
	key := " (" + ident(column) + ")"
	if !partitioned {
		return []string{"CREATE INDEX CONCURRENTLY ON " + Quote(table) + key}, nil
	}
	for _, leaf := range lacking {
		statements = append(statements, "CREATE INDEX CONCURRENTLY ON "+leaf+key)
	}
	return append(statements, withLockTimeout("CREATE INDEX ON "+Quote(table)+key)), nil
}
