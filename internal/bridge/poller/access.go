package poller

import (
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Rights returns the statements that let a role poll an outbox, and nothing else. marks is set if published rows are marked, and
// not deleted.
func Rights(table, role string, marks bool) []string {
	schema, name, _ := strings.Cut(table, ".")
	writes := "DELETE"
	if marks {
		writes = "UPDATE (" + source.PublishedAt + ")"
	}
	to := " TO " + pgx.Identifier{role}.Sanitize()
	return []string{
		"GRANT USAGE ON SCHEMA " + pgx.Identifier{schema}.Sanitize() + to,
		"GRANT SELECT, " + writes + " ON " + pgx.Identifier{schema, name}.Sanitize() + to,
	}
}

// smallBytes is the size up to which a table is indexed without CONCURRENTLY, which blocks its writers for a moment.
const smallBytes = "16777216"

// Index returns the statement that creates the index of unpublished rows on a table without partitions. Without it every batch reads
// the whole table. id is the column of the aggregate's id, and order the one that orders the rows.
func Index(table, id, order string, marks bool) string {
	return access{}.createIndex(table, id, order, marks)[0]
}

// createIndex returns the statements that create the index. A partitioned table refuses CONCURRENTLY, but adopts the indexes that its
// partitions have.
func (a access) createIndex(table, id, order string, marks bool) (all []string) {
	keys := indexKeys(pgx.Identifier{id}.Sanitize(), pgx.Identifier{order}.Sanitize(), marks)
	for _, leaf := range a.large {
		all = append(all, "CREATE INDEX CONCURRENTLY ON "+leaf+keys)
	}
	create := "CREATE INDEX "
	if !a.partitioned {
		create += "CONCURRENTLY "
	}
	if !a.nameTaken { // else PostgreSQL chooses one
		create += pgx.Identifier{indexName(table, marks)}.Sanitize() + " "
	}
	return append(all, create+"ON "+pgx.Identifier(strings.SplitN(table, ".", 2)).Sanitize()+keys)
}

// IndexBlock returns a PL/pgSQL block that creates the index if it is missing, for a caller that cannot look at the table. orders are
// the candidates for the order column. A block cannot use CONCURRENTLY, so it only warns about a large table.
func IndexBlock(table, id string, orders []string, marks bool) string {
	literal := func(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
	candidates := make([]string, len(orders))
	for i, order := range orders {
		candidates[i] = literal(order)
	}
	schema, name, _ := strings.Cut(table, ".")
	index := indexName(table, marks)
	return `DECLARE
  tbl regclass := ` + literal(pgx.Identifier{schema, name}.Sanitize()) + `;
  agg text := ` + literal(id) + `;
  ord text := (SELECT c FROM unnest(ARRAY[` + strings.Join(candidates, ", ") + `]) WITH ORDINALITY AS u(c, n)
    JOIN pg_attribute a ON a.attrelid = tbl AND a.attname = c JOIN pg_type y ON y.oid = a.atttypid AND y.typcategory = 'N' ORDER BY n LIMIT 1);
  idx text := CASE WHEN to_regclass(` + literal(pgx.Identifier{schema, index}.Sanitize()) + `) IS NULL THEN quote_ident(` + literal(index) + `) END;
BEGIN
  IF ` + hasIndex("tbl", "agg", "ord", marks) + ` THEN
    RETURN;
  ELSIF ord IS NULL THEN
    RAISE WARNING 'index not created: no integer column orders the rows of %', tbl USING HINT = 'tidegate doctor prints the SQL that adds both';
  ELSIF coalesce((SELECT sum(pg_relation_size(relid)) FROM pg_partition_tree(tbl)), pg_relation_size(tbl)) > ` + smallBytes + ` THEN
    RAISE WARNING 'index not created: % is large', tbl USING HINT = 'tidegate doctor prints SQL that creates it concurrently';
  ELSE
    SET LOCAL lock_timeout = '2s';
    EXECUTE format(` + literal("CREATE INDEX %s ON %s"+indexKeys("%I", "%I", marks)) + `, idx, tbl, agg, ord);
  END IF;
END`
}

func indexName(table string, marks bool) string {
	suffix := "_polling_idx"
	if marks {
		suffix = "_unpublished_idx"
	}
	_, name, _ := strings.Cut(table, ".")
	return strings.ToValidUTF8(name[:min(len(name), 63-len(suffix))], "") + suffix
}

// indexKeys returns what follows the table in CREATE INDEX. The columns are quoted.
func indexKeys(id, order string, marks bool) string {
	keys := " ((" + partition(hash(id)) + "), " + order + ")"
	if marks {
		keys += " WHERE " + source.PublishedAt + " IS NULL"
	}
	return keys
}

// hasIndex returns the SQL condition that a table has the index. Its arguments are SQL for the table's OID and the columns' names.
func hasIndex(table, id, order string, marks bool) string {
	only := " AND i.indpred IS NULL"
	if marks {
		only = ""
	}
	return "EXISTS (SELECT FROM pg_index i, pg_get_indexdef(i.indexrelid, 1, false) AS def WHERE i.indrelid = " + table + " AND i.indisvalid" + only + `
      AND def LIKE '%hashtextextended(COALESCE(%' AND position(quote_ident(` + id + `) IN def) > 0
      AND pg_get_indexdef(i.indexrelid, 2, false) = quote_ident(` + order + "))"
}

// partition returns the SQL expression for the partition of a hash.
func partition(hash string) string { return "(" + hash + " & " + strconv.Itoa(partitions-1) + ")::int" }

// hash returns the SQL expression for the hash of a column. NULL has a hash too, so that rows without an aggregate id are found.
func hash(column string) string { return "hashtextextended(coalesce(" + column + "::text, ''), 0)" }
