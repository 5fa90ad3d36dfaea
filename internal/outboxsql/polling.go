package outboxsql

import (
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
)

// Lowest is the lowest order value (see ColOrderValue). Rows whose first order column is NULL have it.
const Lowest = math.MinInt64

const lowest = "(-9223372036854775808)::bigint"

// The columns of the rows that the statements of Polling return.
const (
	// ColPart is the row's polling partition, below Partitions. It has nothing to do with PostgreSQL's table partitions.
	ColPart = iota
	// ColRelation is the OID of the table, or table partition, that stores the row.
	ColRelation
	// ColCtid is the row's ctid, which is unique only within ColRelation.
	ColCtid
	// ColXmin tells the row from a later one with its ctid, which vacuum frees after an update or a delete.
	ColXmin
	// ColOrderValue is the first order column as a bigint: an integer or xid8 as it is, a time in microseconds, and 0 for other types.
	// It never decreases in the table's order. Several rows may have the same.
	ColOrderValue
	// ColSecondOrderValue is the second order column as a bigint, in a table with a due column. There it orders the rows that have one
	// due time. In other tables it is 0.
	ColSecondOrderValue
	// ColRowIdentity tells a row from a later one that reuses its id. It is the order value or, with ByID, a hash of the order columns.
	// The due column is left out, because postponing a row changes it.
	ColRowIdentity
	// ColAggregate is a hash of the aggregate. With Paged, SQL cannot compute that, and each row gets a hash of its own.
	ColAggregate
	// ColID is a hash of the row's id.
	ColID
	// ColVersion is a hash that shows whether the row has changed. Read and Listed define it.
	ColVersion
	_ // the row number by which Read sorts
	// ColValues is the first of the table's own columns.
	ColValues
)

// Polling builds the SQL statements with which a poller locks, reads and marks the rows of one outbox.
//
// A row is due if it is unpublished, its due time (if any) has come, and it is not blocked, for example behind a parked row of its
// aggregate. Search and Read take the blocked rows as two parallel arrays: $1 holds ColAggregate of each blocked aggregate, and $2
// the order value from which its rows are blocked. With ByID, $2 is ignored, and the whole aggregate is blocked.
type Polling struct {
	// ByID means that rows are recognized by their ids and not by their order values: the order is not by an integer, or Paged is set.
	ByID bool
	// Paged means that SQL cannot compute a row's aggregate. The poller then reads blocked rows too, and skips them itself. It implies
	// ByID and Whole.
	Paged bool
	// Whole means that all partitions are read in one scan, because there is only one, or no index separates them.
	Whole bool
	// Indexed means that the table has the index of unpublished rows.
	Indexed bool
	// TextOrder is the position of the first order column among the table's own, if its values are sorted as their text is. Otherwise it is -1.
	TextOrder int

	// The strings are SQL expressions: by is the first order column, and the others are those of the Col constants.
	t                                                              *Table
	by, part, orderValue, secondOrderValue, rowIdentity, aggregate string
}

// Polling returns the statements for the table. indexed is Access.Indexed.
func (t *Table) Polling(indexed bool) *Polling {
	aggregateInSQL := t.Aggregate().inSQL()
	p := &Polling{
		ByID:             !t.order.Integer || !aggregateInSQL,
		Paged:            !aggregateInSQL,
		Whole:            !indexed || !t.Aggregate().Partitioned(),
		Indexed:          indexed,
		TextOrder:        -1,
		t:                t,
		by:               t.order.Keys()[0],
		part:             t.Aggregate().Partition(),
		orderValue:       t.types().orderValueOf(t.order.Columns[0]),
		secondOrderValue: "0",
	}
	if t.Due != "" && len(t.order.Columns) > 1 {
		p.secondOrderValue = t.types().orderValueOf(t.order.Columns[1])
	}

	if first := t.order.Columns[0]; slices.Contains([]uint32{pgtype.TextOID, pgtype.VarcharOID, pgtype.UUIDOID}, t.TypeOf(first)) {
		p.TextOrder = slices.Index(t.names(), first)
	}

	// perRow stands in for an aggregate that is not known, so that no other row waits behind this one.
	perRow := p.orderValue
	p.rowIdentity = p.orderValue
	if p.ByID {
		columns := t.lasting(t.order.Columns)
		if len(columns) == 0 {
			columns = append(t.Counters(), t.IDName())
		}
		p.rowIdentity = hashOf(List(columns, Column))
		perRow = hashOf(t.ID() + ", " + List(columns, Column))
	}

	p.aggregate, _ = t.Aggregate().Hash(perRow)
	if p.Paged {
		p.aggregate = perRow
	}
	return p
}

// orderValueOf returns the SQL expression that turns an order column into a bigint, as ColOrderValue describes.
func (c columnTypes) orderValueOf(column string) string {
	by, orderValue := "t."+c.sortKey(column), "0"
	switch oid := c.of(column); {
	case isInteger(oid):
		orderValue = by
	case isTime(oid): // microseconds; the limits are for infinity
		orderValue = "least(greatest(date_part('epoch', " + by + ") * 1e6, -9e18), 9e18)::bigint"
	case oid == pgtype.XID8OID:
		orderValue = "least(" + by + "::text::numeric, 9e18)::bigint"
	}
	return "CASE WHEN " + by + " IS NULL THEN " + lowest + " ELSE " + orderValue + " END"
}

func hashOf(values string) string { return "hashtextextended(ROW(" + values + ")::text, 0)" }

// Mapping returns, as JSON, the configuration on which all pollers of the table must agree: which rows are due, and their keys,
// aggregates and order. The text is stored in NATS and compared, so its form must not change.
func (p *Polling) Mapping() string {
	t, all := p.t, map[string]any{}
	add := func(key string, values ...string) {
		if len(values) > 1 {
			all[key] = values
		} else if len(values) == 1 && values[0] != "" {
			all[key] = values[0]
		}
	}

	a := t.Aggregate()
	for key, f := range map[string]event.Field{"aggregate_type": a.typ, "aggregate_id": a.id} {
		add(key, f.Reads()...)
		add(key+".value", f.Value)
		add(key+".path", f.Path)
		add(key+".before", f.Before)
		add(key+".after", f.After)
		if f.Default != nil {
			all[key+".default"] = *f.Default
		}
	}

	add("id", t.IDName())
	add("created_at", t.CreatedName())
	add("order_by", t.order.Columns...)
	add("due", t.Due)
	add("published", t.MarkColumn())
	add("published.pending", slices.Sorted(slices.Values(t.Published.Pending))...)
	add("published.done", t.Published.Done)
	for column, values := range t.Only {
		all["only."+column] = slices.Sorted(slices.Values(values))
	}

	text, _ := json.Marshal(all) // only strings
	return string(text)
}

// onePartition compares with p.part. With a plain equality, the planner would drop the partition from ORDER BY.
const onePartition = "ANY (ARRAY[p.part])"

// orderBy returns ORDER BY in the order of the index of unpublished rows, for one partition or with Whole. With a partition, no other index has
// that order.
func (p *Polling) orderBy() string {
	if p.Whole {
		return " ORDER BY " + p.by
	}
	return " ORDER BY " + p.part + ", " + p.by
}

// Settings returns the settings, as for SetLocal, that make the planner follow the index of unpublished rows. By statistics from an idle moment, any
// index of pending rows looks empty, and sorting the backlog for each batch looks free. Without our index, the planner knows best.
// A poller gives its connection the same settings.
func (p *Polling) Settings() []string {
	if !p.Indexed {
		return nil
	}
	return []string{WithoutSorting, "enable_bitmapscan = off"}
}

// UndoSettings restores the defaults of Settings until the transaction ends. Settings must not reach the application's triggers.
const UndoSettings = "SELECT pg_catalog.set_config('enable_sort', NULL, true), pg_catalog.set_config('enable_bitmapscan', NULL, true)"

// sorted returns ORDER BY for a few rows. Its first term is constant, and rules out an index of the order, which leads through all published rows.
func (p *Polling) sorted() string { return " ORDER BY t.tableoid = 0, " + p.t.order.SQL() }

// unpublished returns FROM and WHERE for the unpublished rows whose partition is the expression part.
func (p *Polling) unpublished(part string) string {
	return p.t.From() + " WHERE " + p.t.Unpublished() + " AND " + p.part + " = " + part
}

// due returns FROM and WHERE for the due rows of the partition part. within is one of the table's dueRanges.
func (p *Polling) due(part, within string) string {
	free := p.aggregate + " <> ALL ($1::bigint[])"
	if p.ByID { // the planner removes the second term
		free += " OR $2::bigint[] IS NULL"
	} else { // a subquery would hash the aggregate again for each element of $1
		free += " OR " + p.orderValue + " < ($2::bigint[])[pg_catalog.array_position($1::bigint[], " + p.aggregate + ")]"
	}
	return And(p.unpublished(part), within, "(cardinality($1::bigint[]) = 0 OR "+free+")")
}

// selectRows returns SELECT with the columns of the Col constants, in their order. version and rank are SQL expressions.
func (p *Polling) selectRows(version, rank string) string {
	return "SELECT " + p.part + ", t.tableoid AS row_relation, t.ctid AS row_ctid, t.xmin AS row_xmin, " + p.orderValue + " AS row_place, " + p.secondOrderValue + ", " +
		p.rowIdentity + ", " + p.aggregate + ", " + p.t.IDHash() + " AS row_id_hash, " + version + " AS tidegate_version, " + rank + " AS row_rank, " + p.t.All()
}

func everyPartition() string {
	return "generate_series(0, " + strconv.Itoa(Partitions-1) + ") AS p(part)"
}

// lockKey returns the key of a polling partition's advisory lock: a hash of the table's name, with the partition in the low six bits.
func lockKey(table, part string) string {
	return "(hashtextextended('tidegate poll ' || " + table + "::text, 0) & -64) | " + part
}

// tryLock returns the call that locks a polling partition until the transaction ends, unless it is locked.
func tryLock(table, part string) string {
	return "pg_try_advisory_xact_lock(" + lockKey(Literal(table), part) + ")"
}

// Search returns the statement that lists the partitions with due rows of the table named $3, the oldest first. Each result row is a
// partition and the order value of its first due row. With floor, only rows with an order value of at least $4 are considered.
//
// A partition that a batch has locked is left out. The statement tests that with a shared lock, so run it outside a transaction.
// Partition 0 is listed too if the mark has another type than in the layout seen, so that a batch follows and notices the change.
func (p *Polling) Search(floor bool, seen Layout) string {
	head := p.eachDueRange(func(within string) string {
		if floor {
			within = And(within, p.by+" >= $4::bigint")
		}
		return "SELECT " + p.orderValue + " AS place, " + p.by + " AS head" + p.due(onePartition, within) + p.orderBy() + " LIMIT 1"
	})
	if len(p.dueRanges()) > 1 {
		head += " ORDER BY head NULLS FIRST LIMIT 1"
	}
	// MATERIALIZED keeps the planner from testing the locks of partitions without rows, which would get in the way of other pollers.
	search := "WITH heads AS MATERIALIZED (SELECT p.part, h.place FROM " + everyPartition() + ", LATERAL (" + head +
		") AS h ORDER BY h.head NULLS FIRST) SELECT part, place FROM heads WHERE pg_try_advisory_xact_lock_shared(" + lockKey("$3", "part") + ")"
	if seen.Mark.Name == "" {
		return search
	}

	// If a time becomes a boolean, for example, pending rows are no longer NULL, and would look published.
	markType := "pg_typeof((NULL::" + p.t.Quoted() + ")." + ident(seen.Mark.Name) + ")::oid"
	return search + " UNION ALL SELECT 0, " + lowest + " WHERE " + markType + " <> " + seen.types[seen.Mark.Name]
}

// A Claim is an SQL expression that locks polling partitions until the transaction ends, and yields those that it has locked as an array.
type Claim string

// ClaimNone locks no partition.
const ClaimNone Claim = "'{}'::int[]"

// ClaimFirst locks the first free ones among some partitions of the named table, up to a number.
func ClaimFirst(table string, among []int32, most int) Claim {
	var list []string
	for _, part := range among {
		list = append(list, strconv.Itoa(int(part)))
	}
	listed := "unnest('{" + strings.Join(list, ",") + "}'::int[]) AS p(part)"
	return Claim("ARRAY(SELECT part FROM " + listed + " WHERE " + tryLock(table, "part") + " LIMIT " + strconv.Itoa(most) + ")")
}

// ClaimAll locks all free partitions of the named table, or none if partition 0 is locked. Otherwise two pollers would each scan the
// whole table for a part of its rows.
func ClaimAll(table string) Claim {
	return Claim("ARRAY(SELECT part FROM " + everyPartition() + " WHERE CASE WHEN (SELECT " + tryLock(table, "0") + ") THEN " + tryLock(table, "part") + " END)")
}

// Read returns the statement that reads the first due rows of the partitions $3: up to $4 of each or, with Whole, $4 in all. With
// Paged, ColVersion is a 32-bit hash that any update changes; otherwise it is NULL.
//
// With retried, $5 holds the ids of parked rows that are being retried. They come before other rows with the same values in the
// order columns, as they did when they were parked. Without that, the UPDATE that corrected such a row could move it back, because
// equal rows are ordered by system columns (see written).
func (p *Polling) Read(retried bool) string {
	o := p.t.order
	part := onePartition
	if p.Whole {
		part = "ANY ($3::int[])"
	}
	version := "NULL::int"
	if p.Paged {
		version = "hashtext(concat(t.tableoid, t.ctid, t.xmin))"
	}

	tieBreakers := o.TieBreakers()
	if retried {
		tieBreakers = ", concat(" + p.t.ID() + ") <> ALL ($5::text[])" + tieBreakers
		if len(o.Columns) > 1 {
			tieBreakers = ", " + List(o.Columns[1:], o.sorted) + tieBreakers
		}
	}

	first := func(within string) string { // the hashes are computed after a sort, for fewer rows
		return p.selectRows(version, "row_number() OVER (ROWS UNBOUNDED PRECEDING)") + " FROM (SELECT t.tableoid, t.ctid, t.xmin, " + p.t.All() +
			p.due(part, within) + p.orderBy() + tieBreakers + " LIMIT $4::int) AS t"
	}
	valued := p.by + " IS NOT NULL"
	rows := first("true")
	if p.t.Due != "" {
		valued = p.t.Times().reached()
		rows = first(valued)
	}
	if o.Nullable { // an index has NULL last
		rows = first(p.by+" IS NULL") + " UNION ALL " + first(valued) + " ORDER BY row_place, row_rank LIMIT $4::int"
	}

	if p.Whole {
		return rows
	}
	return "SELECT r.* FROM unnest($3::int[]) AS p(part), LATERAL (" + rows + ") AS r ORDER BY r.row_place, r.row_rank"
}

// SkipPages wraps a statement of Read, so that rows which the poller has already skipped are not transferred again. It appends two
// columns: the row's number, from 1, and the running sum of ColVersion. Of the first pages of pageRows rows each, only the last row
// is returned. Its sum shows whether the rows up to it have changed.
func SkipPages(read string, pages, pageRows int) string {
	return "SELECT * FROM (SELECT r.*, row_number() OVER w AS tidegate_n, sum(r.tidegate_version) OVER w FROM (" + read +
		") AS r WINDOW w AS (ROWS UNBOUNDED PRECEDING)) AS r WHERE tidegate_n > " + strconv.Itoa(pages*pageRows) + " OR tidegate_n % " + strconv.Itoa(pageRows) + " = 0"
}

// At returns the statement that reads the unpublished rows of the partitions $1 with the order value $2. It must not be used with
// ByID.
func (p *Polling) At() string {
	at := p.selectRows("0", "0") + p.unpublished("ANY ($1::int[])") + " AND " + p.by
	return at + " = $2::bigint UNION ALL " + at + " IS NULL AND $2::bigint = " + lowest
}

// Has returns the statement that tells whether one of the rows of At has the ColID $3. If $3 is 0, any row counts.
func (p *Polling) Has() string {
	return "SELECT EXISTS (SELECT FROM (" + p.At() + ") AS r WHERE $3::bigint IN (0, r.row_id_hash))"
}

// among returns the condition that a value is in a set. IS TRUE makes the planner use a hashed filter, and not a join that may read
// the whole table.
func among(value, array string) string {
	return "((" + value + ") IN (SELECT " + array + ")) IS TRUE"
}

// Named returns the statement that reads the unpublished rows with the ids $1, given as text. An empty string matches a NULL id, and
// any id that is too long to be stored with a parked row.
func (p *Polling) Named() string {
	id := "concat(" + p.t.ID() + ")"
	return p.selectRows("0", "0") + p.t.From() + " WHERE " + p.t.Unpublished() + " AND (" + among(id, "unnest($1::text[])") +
		" OR '' = ANY ($1::text[]) AND octet_length(" + id + ") > 1024)" + p.sorted()
}

// Listed returns the statement that reads the unpublished rows of the partitions $1 whose ColID matches one of $2 in its low four
// bytes. ColVersion is a hash of the columns that make up the event. Rows whose due time has not come are included only with
// postponed.
func (p *Polling) Listed(postponed bool) string {
	from := p.unpublished("ANY ($1::int[])")
	if !postponed {
		from = And(from, p.t.Times().IsDue())
	}
	return p.selectRows(p.eventHash(), "0") + from + " AND " +
		among(p.t.IDHash()+" & 4294967295", "unnest($2::bigint[]) & 4294967295") + p.sorted()
}

// eventHash returns the expression for a hash of the columns that order a row and make up its event.
func (p *Polling) eventHash() string {
	columns := p.t.lasting(p.t.order.Columns)
	for key := range strings.FieldsSeq("id created_at aggregate_type aggregate_id feature_id event_type version feature_version payload") {
		f := p.t.Binding.Field(key)
		columns = append(append(columns, f.Column), f.Columns...)
	}
	slices.Sort(columns)
	return hashOf(List(slices.Compact(columns), Column))
}

// Finish returns the statement that marks or deletes published rows. The parallel arrays $1, $2 and $3 hold their ColRelation,
// ColCtid and ColXmin, so it misses a row that was updated since it was read.
func (p *Polling) Finish() string {
	return p.t.Finish() + " WHERE t.ctid = ANY ((SELECT $2::tid[])::tid[]) AND " +
		"((t.tableoid, t.ctid, t.xmin::text::bigint) IN (SELECT unnest($1::oid[]), unnest($2::tid[]), unnest($3::bigint[])) AND " + p.t.Unpublished() + ") IS TRUE"
}

// ReturningPending returns a clause for Finish and FinishListed, if they mark rows. It tells for each row whether it is still pending.
func (p *Polling) ReturningPending() string { return " RETURNING (" + p.t.Unpublished() + ") IS TRUE" }

// Age returns the statement for the seconds since the row with the relation $1 and the ctid $2 was created or became due. The result is NULL
// if no finite time shows that, or if the row has changed.
func (p *Polling) Age() string {
	ready := p.t.Times().readyAtOrNull()
	return "SELECT date_part('epoch', clock_timestamp()) - min(date_part('epoch', " + ready + "))" + p.t.From() +
		" WHERE t.tableoid = $1::oid AND t.ctid = $2::tid AND isfinite(" + ready + ")"
}

// SharedCtid returns the statement that names one of the relations $1 in which several rows have the same one of the ctids $2.
func (p *Polling) SharedCtid() string {
	return "SELECT (pg_identify_object('pg_class'::regclass, t.tableoid, 0)).identity" + p.t.From() +
		" WHERE t.tableoid = ANY ($1::oid[]) AND t.ctid = ANY ($2::tid[]) GROUP BY t.tableoid, t.ctid HAVING count(*) > 1 LIMIT 1"
}

// FinishListed returns the statement that marks or deletes the rows that Finish has missed: those of the partitions $1 whose ColID
// is in $2, and whose ColVersion, as Listed computes it, is in $3.
func (p *Polling) FinishListed() string {
	return p.t.Finish() + " WHERE " + p.t.Unpublished() + " AND " + p.part + " = ANY ($1::int[]) AND CASE WHEN " +
		among(p.t.IDHash(), "unnest($2::bigint[])") + " THEN " + among(p.eventHash(), "unnest($3::bigint[])") + " END"
}

// CountsCheaply reports whether Count can avoid the published rows of a large table. findsPending is that of Access.
func (p *Polling) CountsCheaply(a Activity, findsPending bool) bool {
	if p.Indexed || a.Bytes <= SmallTable {
		return true
	}
	return (findsPending || !p.t.Withholds()) && p.t.Due == ""
}

// Count returns the statement that counts the unpublished rows whose due time has come, up to $1. Its second column is the number of
// seconds for which the oldest has been waiting.
func (p *Polling) Count() string {
	if p.t.Due != "" {
		return p.countDue()
	}
	all := p.t.From() + " WHERE " + p.t.Unpublished()
	if !p.Indexed { // an index of the order would lead through all published rows
		return "SELECT count(*), extract(epoch FROM now() - min(created) FILTER (WHERE isfinite(created)))::float8 FROM (SELECT " +
			p.t.Times().CreatedAt() + " AS created" + all + " LIMIT $1) AS s"
	}
	head := func(from string) string {
		return "(SELECT " + p.t.Times().CreatedAt() + " AS created" + from + p.orderBy() + " LIMIT 1) AS h"
	}
	heads := head(all)
	if !p.Whole {
		heads = everyPartition() + ", LATERAL " + head(p.unpublished(onePartition))
	}
	return "SELECT count(*), CASE WHEN count(*) > 0 THEN (SELECT extract(epoch FROM now() - min(h.created))::float8 FROM " + heads +
		" WHERE isfinite(h.created)) END FROM (SELECT" + all + " LIMIT $1) AS s"
}

// PendingIDs returns the statement for an array with ColID of the rows that Count counts, up to $1.
func (p *Polling) PendingIDs() string {
	rows := "SELECT " + p.t.IDHash() + " AS value" + p.t.From() + " WHERE " + p.t.Unpublished()
	if p.t.Due != "" {
		rows = p.eachDueRange(func(within string) string { return "SELECT s.value" + p.firsts(p.t.IDHash(), within, "$1") })
	}
	return "SELECT array_agg(coalesce(l.value, 0)) FROM (SELECT r.value FROM (" + rows + ") AS r LIMIT $1) AS l"
}

// MarkOf returns the mark that a result of Mapping names. It has no Column if there is none.
func MarkOf(mapping string) PublishedColumn {
	var m struct {
		Column string `json:"published"`
		Done   string `json:"published.done"`
		// Pending is one value, or a list.
		Pending json.RawMessage `json:"published.pending"`
	}
	_ = json.Unmarshal([]byte(mapping), &m) // "" names nothing
	mark := PublishedColumn{Column: m.Column, Done: m.Done}
	var one string
	if json.Unmarshal(m.Pending, &one) == nil {
		mark.Pending = []string{one}
	} else {
		_ = json.Unmarshal(m.Pending, &mark.Pending) // it may be absent
	}
	return mark
}
