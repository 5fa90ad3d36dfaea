package outboxsql

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
)

// smallBytes is the size up to which a table is indexed without CONCURRENTLY, which blocks its writers for a moment.
const smallBytes = "16777216"

// indexComment tells the person whose migration fails what to do.
const indexComment = "tidegate polls with this index. Caution: " + sqlcaution.IndexBlocksTypes + ". tidegate doctor prints the statement."

// hasUnstableText is the condition that the row y of pg_type is an enum or a time, or a domain over one. Its text can change, so no index
// can have a hash of it.
const hasUnstableText = "y.typcategory IN ('E', 'D')"

// PollingIndex returns the statement that creates the index of unpublished rows on a table without partitions and with the usual mark, or
// none. id has the aggregate's id, and order is the column that orders the rows.
func PollingIndex(table string, id event.Field, order string, marks bool) string {
	x := pendingIndexOf(Spec{Table: &event.Table{Name: table}, Marks: marks})
	return x.create(x.keys(id, ident(order), plainMark), true, true)
}

// pendingIndex builds the SQL that finds and creates the index of a table's unpublished rows.
type pendingIndex struct {
	// column is that of the mark, or "".
	table, column string
	published     PublishedColumn
	marks         bool
}

func pendingIndexOf(s Spec) pendingIndex {
	return pendingIndex{s.Name, s.MarkColumn(), s.Published, s.Marks}
}

func (x pendingIndex) create(keys string, concurrently, named bool) string {
	create := "CREATE INDEX "
	if concurrently {
		create += "CONCURRENTLY "
	}
	if named { // else PostgreSQL chooses a name
		create += ident(x.name()) + " "
	}
	return create + "ON " + Quote(x.table) + keys
}

func (x pendingIndex) name() string {
	suffix := "_polling_idx"
	if x.marks {
		suffix = "_unpublished_idx"
	}
	_, name, _ := strings.Cut(x.table, ".")
	return strings.ToValidUTF8(name[:min(len(name), 63-len(suffix))], "") + suffix
}

// keys returns what follows the table in CREATE INDEX.
func (x pendingIndex) keys(id event.Field, order string, mark markKind) string {
	if len(id.Reads()) > 0 {
		order = "(" + partitionOf(id, ident) + "), " + order
	}
	return " (" + order + ")" + x.where(mark)
}

func (x pendingIndex) where(mark markKind) string {
	if x.column == "" {
		return ""
	}
	return " WHERE " + x.pendingSQL(mark)
}

// pendingSQL returns the condition of the index.
func (x pendingIndex) pendingSQL(mark markKind) string {
	column := markName(x.column)
	if mark == enumDomainMark {
		column = pgcompare.Base(column)
	}
	return x.published.isPending(column, mark == booleanMark)
}

// existsOn returns the condition that a table has the index. Its arguments are SQL: the table's OID, a value that is NULL unless the
// index begins with the partition, the result of hashes or hashesAll, the name of the first order column, and an array of unfitConditions.
// The options 0 and 3 are ASC and DESC with their usual order of NULL.
func (x pendingIndex) existsOn(table, id, hashed, order, unfit string) string {
	rows := "i.indpred IS NULL"
	if mark := x.column; mark != "" {
		const condition = "pg_get_expr(i.indpred, i.indrelid)"
		rows = "position(quote_ident(" + Literal(mark) + ") IN " + condition + ") > 0 AND " + condition + " <> ALL (" + unfit + ")"
	}
	return "EXISTS (SELECT FROM " + validIndexesOf(table) + ` i,
      pg_get_indexdef(i.indexrelid, 1, false) AS def, num_nonnulls(` + id + `) AS k
      WHERE ` + rows + `
      AND (k = 0 OR ` + hashed + `)
      AND pg_index_column_has_property(i.indexrelid, 1, 'orderable') AND i.indoption[0] IN (0, 3) AND i.indoption[k] = i.indoption[0]
      AND pg_get_indexdef(i.indexrelid, k + 1, false) = quote_ident(` + order + `) AND i.indcollation[k] IN (0, '"C"'::regcollation))`
}

// hashes returns the condition that def, the first key of an index, is the partition of an aggregate id of one column. Its arguments
// are SQL: the column's name, and the text for NULL in it.
func hashes(id, null string) string {
	return `def LIKE '%hashtextextended(COALESCE(%' AND position(quote_ident(` + id + `) IN def) > 0
        AND position('''' || replace(` + null + `, '''', '''''') || '''::text' IN def) > 0`
}

// hashesAll is hashes for several columns, which are given by their names. The key must have just these, in their order.
func hashesAll(columns []string) string {
	call := func(n int) string { return "split_part(def, 'hashtextextended(', " + strconv.Itoa(n+2) + ")" }
	terms := []string{"def LIKE '%COALESCE(hashtextextended(%'", call(len(columns)) + " = ''"}
	for n, name := range columns {
		terms = append(terms, "starts_with(ltrim("+call(n)+", '('), quote_ident("+Literal(name)+"))")
	}
	return And(terms...)
}

// IndexBlock returns a PL/pgSQL block that creates the index if it is missing, for a caller that cannot look at the table. A block
// cannot use CONCURRENTLY, so it only warns about a large table.
func (s Spec) IndexBlock() string {
	// among selects from those of the named columns that the table has, as c with the type y.
	among := func(what string, names ...string) string {
		return "(SELECT " + what + " FROM unnest(ARRAY[" + List(names, Literal) + `]) WITH ORDINALITY AS u(c, n)
    JOIN pg_attribute a ON a.attrelid = tbl AND a.attname = c JOIN pg_type y ON y.oid = a.atttypid`
	}
	index := pendingIndexOf(s)
	const first = " ORDER BY n LIMIT 1)"
	ids, types, null := s.likelyAggregate()
	if types != nil {
		null = "coalesce(" + among("''::text", types...) + first + ", " + null + ")"
	}
	agg := among("CASE WHEN NOT "+hasUnstableText+" THEN c END", ids...) + first
	hashed, key := hashes("agg", "nul"), "format('("+partition(hash("%I", "%L"))+"), ', agg, nul)"
	if id := s.Fields["aggregate_id"]; len(id.Columns) > 0 && whole(s.Fields["aggregate_type"]) {
		agg = among("min(c)", id.Columns...) + " WHERE NOT " + hasUnstableText + " HAVING count(*) = " + strconv.Itoa(len(id.Columns)) + ")"
		hashed, key = hashesAll(id.Columns), Literal("("+partitionOf(id, ident)+"), ")
	}
	order := among("c", Seq, cmp.Or(s.Fields["id"].Column, s.Columns.ID, "id")) + " AND y.typcategory = 'N'" + first
	keys := "quote_ident(ord)"
	if s.Due != "" && len(s.OrderBy) == 0 {
		keys = "quote_ident(ord) || ', ' || quote_ident(" + order + ")"
		order = "CASE WHEN " + order + " IS NOT NULL THEN " + among("c", s.Due) + ") END"
	}
	if len(s.OrderBy) > 0 {
		order = among("c", s.OrderBy[0]) + ")"
		keys = among("string_agg(quote_ident(c) || CASE y.typcategory WHEN 'S' THEN '"+bytewise+"' ELSE '' END, ', ' ORDER BY n)", s.OrderBy...) + ")"
	}
	where := Literal(index.where(plainMark))
	if m := s.Published; m.Column != "" && !m.hasValues() {
		where = "coalesce(" + among(Literal(index.where(booleanMark)), m.Column) + " AND y.typcategory = 'B'), " + where + ")"
	} else if m.hasValues() {
		where = "coalesce(" + among(Literal(index.where(enumDomainMark)), m.Column) + " AND " + isEnumDomain + "), " + where + ")"
	}
	schema, _, _ := strings.Cut(s.Name, ".")
	return `DECLARE
  tbl regclass := ` + Literal(s.Quoted()) + `;
  agg text := ` + agg + `;
  nul text := ` + null + `;
  ord text := ` + order + `;
  idx text := CASE WHEN to_regclass(` + Literal(ident(schema)+"."+ident(index.name())) + `) IS NULL THEN quote_ident(` + Literal(index.name()) + `) END;
  pending text := ` + where + `;
  unfit text[] := '{}';
  cond text;
  plan jsonb;
  others oid[] := ARRAY(SELECT indexrelid FROM pg_index WHERE indrelid = tbl);
  created regclass;
BEGIN
  ` + proving + `;
  FOR cond IN ` + index.conditionsOf("tbl") + ` LOOP
    EXECUTE format(` + Literal(counterexample("%s", "%s", "%s")) + `, tbl, substr(pending, length(' WHERE ')), cond) INTO plan;
    IF NOT plan @? ` + Literal(provenEmpty) + ` THEN
      unfit := unfit || cond;
    END IF;
  END LOOP;
  IF ` + index.existsOn("tbl", "agg", hashed, "ord", "unfit") + ` THEN
    RETURN;
  ELSIF ord IS NULL THEN
    RAISE WARNING 'index not created: no integer column orders the rows of %', tbl USING HINT = 'tidegate doctor prints the SQL that adds both';
  ELSIF coalesce((SELECT sum(pg_relation_size(relid)) FROM pg_partition_tree(tbl)), pg_relation_size(tbl)) > ` + smallBytes + ` THEN
    RAISE WARNING 'index not created: % is large', tbl USING HINT = 'tidegate doctor prints SQL that creates it concurrently';
  ELSE
    SET LOCAL lock_timeout = '2s';
    EXECUTE format('CREATE INDEX %s ON %s (%s%s)%s', idx, tbl,
      CASE WHEN agg IS NOT NULL THEN ` + key + ` END,
      ` + keys + `, pending);
    FOR created IN SELECT indexrelid FROM pg_index WHERE indrelid = tbl AND indexrelid <> ALL (others) AND (agg IS NOT NULL OR pending <> '') LOOP
      EXECUTE format('COMMENT ON INDEX %s IS %L', created, ` + Literal(indexComment) + `);
    END LOOP;
  END IF;
END`
}

// likelyAggregate is partitionField without the table's columns. The first of ids that exists gives the partition. null is the literal
// for NULL in it, unless one of the columns types exists.
func (s Spec) likelyAggregate() (ids, types []string, null string) {
	usual := event.DefaultColumns(s.Kind)
	key, typ := "aggregate_id", s.Fields["aggregate_type"]
	ids, types = []string{s.Columns.AggregateID}, []string{s.Columns.AggregateType}
	switch {
	case s.Kind == event.KindFeature:
		key, ids = "feature_id", []string{cmp.Or(s.Columns.FeatureID, usual.FeatureID)}
	case s.Columns == event.Columns{}:
		ids, types = []string{usual.AggregateID, "aggregateid"}, []string{usual.AggregateType, "aggregatetype"}
	}
	id, mapped := s.Fields[key]
	if mapped {
		ids = []string{id.Column}
	}
	switch {
	case !whole(id), !whole(typ):
		return []string{""}, nil, "''"
	case id.Default != nil || s.Kind == event.KindFeature:
		return ids, nil, Literal(ifNull(id))
	case typ.Column != "" || typ.Value != "":
		types = []string{typ.Column}
	}
	return ids, types, "'all'"
}
