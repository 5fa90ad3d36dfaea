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

// Lowest is the lowest place. Rows whose first order column is NULL have it.
const Lowest = math.MinInt64

const lowest = "(-9223372036854775808)::bigint"

// The columns of the rows that the statements of Polling return.
const (
	ColPart             = iota
	ColRelation         // the OID of the table or its partition
	ColCtid             // unique only within that
	ColXmin             // tells the row from a later one at its ctid, which vacuum frees after an update or a delete
	ColOrderValue       // never decreases in the table's order: the first order column as an integer, or 0 if its type has none
	ColSecondOrderValue // with Due, the same for the next order column, which orders the rows of one place; else 0
	ColRowIdentity      // tells a row from a later one with its id: the place or, with ByID, a hash of the order columns without Due
	ColAggregate        // a hash; with Paged, that of a row whose aggregate is unknown
	ColID               // a hash
	ColVersion          // a hash: see Read and Listed
	_                   // the rank in a read
	ColValues           // the first of the table's own
)

// Polling builds the statements of a poller. A row is due if it is unpublished, its time has come, and it is not blocked. In statements about
// due rows, $1 holds the hashes of the blocked aggregates, and $2 the places from which they are blocked.
type Polling struct {
	ByID  bool // places do not identify rows
	Paged bool // SQL cannot tell the aggregate, so the poller has to pass blocked rows itself. Implies ByID and Whole.
	Whole bool // all partitions are read in one scan, because there is only one, or no index separates them

	t                                                              *Table
	by, part, orderValue, secondOrderValue, rowIdentity, aggregate string
}

// Polling returns the statements for the table. indexed is Access.Indexed.
func (t *Table) Polling(indexed bool) *Polling {
	_, known := t.AggregateHash("")
	p := &Polling{
		ByID: !t.order.Integer || !known, Paged: !known, Whole: !indexed || !known || !t.Partitioned(),
		t: t, by: t.order.Keys()[0], part: t.Partition(), orderValue: t.orderValueOf(t.order.Columns[0]), secondOrderValue: "0",
	}
	if t.Due != "" && len(t.order.Columns) > 1 {
		p.secondOrderValue = t.orderValueOf(t.order.Columns[1])
	}
	own := p.orderValue
	if p.rowIdentity = p.orderValue; p.ByID {
		columns := t.lasting(t.order.Columns)
		if len(columns) == 0 {
			columns = append(t.Counters(), t.IDName())
		}
		p.rowIdentity = hashOf(List(columns, Column))
		own = hashOf(t.ID() + ", " + List(columns, Column))
	}
	if p.aggregate, _ = t.AggregateHash(own); p.Paged {
		p.aggregate, p.part = own, "0"
	}
	return p
}

// orderValueOf returns an order column as an integer, or 0 if its type has none.
func (t *Table) orderValueOf(column string) string {
	by, orderValue := "t."+t.sortKey(column), "0"
	switch oid := t.typeOf(column); {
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

// Mapping describes what pollers must agree on: which rows are due, and their keys, aggregates and order. It is stored.
func (p *Polling) Mapping() string {
	t, all := p.t, map[string]any{}
	add := func(key string, values ...string) {
		if len(values) > 1 {
			all[key] = values
		} else if len(values) == 1 && values[0] != "" {
			all[key] = values[0]
		}
	}
	typ, id := t.aggregateFields()
	for key, f := range map[string]event.Field{"aggregate_type": typ, "aggregate_id": id} {
		add(key, f.Column)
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

// unpublished returns FROM and WHERE for the unpublished rows whose partition is the expression part.
func (p *Polling) unpublished(part string) string {
	return p.t.From() + " WHERE " + p.t.Unpublished() + " AND " + p.part + " = " + part
}

// due returns the same for the due rows in one of the table's dueRanges.
func (p *Polling) due(part, within string) string {
	free := p.aggregate + " <> ALL ($1::bigint[])"
	if p.ByID { // the planner removes the second term
		free += " OR $2::bigint[] IS NULL"
	} else {
		free += " OR " + p.orderValue + " < (SELECT b.place FROM unnest($1::bigint[], $2::bigint[]) AS b(aggregate, place) WHERE b.aggregate = " + p.aggregate + ")"
	}
	return And(p.unpublished(part), within, "(cardinality($1::bigint[]) = 0 OR "+free+")")
}

func (p *Polling) selectRows(version, rank string) string {
	return "SELECT " + p.part + ", t.tableoid AS row_relation, t.ctid AS row_ctid, t.xmin AS row_xmin, " + p.orderValue + " AS row_place, " + p.secondOrderValue + ", " +
		p.rowIdentity + ", " + p.aggregate + ", " + p.t.IDHash() + " AS row_id_hash, " + version + " AS tidegate_version, " + rank + " AS row_rank, " + p.t.All()
}

func everyPartition() string {
	return "generate_series(0, " + strconv.Itoa(Partitions-1) + ") AS p(part)"
}

func tryLock(table, part string) string {
	return "pg_try_advisory_xact_lock((hashtextextended('tidegate poll ' || " + table + "::text, 0) & -64) | " + part + ")"
}

// Claim locks up to $4 free partitions of the table named $3 that have due rows, the oldest first, and returns each with its first
// place. With floor, it looks only at places from $5 on.
func (p *Polling) Claim(floor bool) string {
	head := p.t.eachDueRange(func(within string) string {
		if floor {
			within = And(within, p.by+" >= $5::bigint")
		}
		return "SELECT " + p.orderValue + " AS place, " + p.by + " AS head" + p.due("p.part", within) + " ORDER BY " + p.by + " LIMIT 1"
	})
	if len(p.t.dueRanges()) > 1 {
		head += " ORDER BY head NULLS FIRST LIMIT 1"
	}
	// MATERIALIZED keeps the planner from locking partitions before they are sorted, which would lock all of them.
	return "WITH heads AS MATERIALIZED (SELECT p.part, h.place FROM " + everyPartition() + ", LATERAL (" + head +
		") AS h ORDER BY h.head NULLS FIRST) SELECT part, place FROM heads WHERE " +
		tryLock("$3", "part") + " LIMIT $4::int"
}

// ClaimAll locks the free partitions of the table named $1, and returns them as an array. It locks none unless the first is free: two
// pollers would each scan the table for a part of its rows.
func ClaimAll() string {
	return "SELECT ARRAY(SELECT part FROM " + everyPartition() + " WHERE CASE WHEN (SELECT " + tryLock("$1", "0") + ") THEN " + tryLock("$1", "part") + " END)"
}

// Read returns the first due rows of the partitions $3: $4 of each or, with Whole, in all. With Paged, ColVersion is a small hash that
// any update changes.
//
// With retried, rows with the ids $5 go before those that are equal in the order columns. They were first when they were parked, and
// the update that has corrected them has changed the guess.
func (p *Polling) Read(retried bool) string {
	o, part, version := p.t.order, "p.part", "NULL::int"
	if p.Whole {
		part = "ANY ($3::int[])"
	}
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
			p.due(part, within) + " ORDER BY " + p.by + tieBreakers + " LIMIT $4::int) AS t"
	}
	valued := p.by + " IS NOT NULL"
	rows := first("true")
	if p.t.Due != "" {
		valued = p.t.reached()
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

// SkipPages appends two columns to the rows of Read: their number from 1, and the sum of ColVersion so far. Of the first pages it returns
// only the last rows.
func SkipPages(read string, pages, pageRows int) string {
	return "SELECT * FROM (SELECT r.*, row_number() OVER w AS tidegate_n, sum(r.tidegate_version) OVER w FROM (" + read +
		") AS r WINDOW w AS (ROWS UNBOUNDED PRECEDING)) AS r WHERE tidegate_n > " + strconv.Itoa(pages*pageRows) + " OR tidegate_n % " + strconv.Itoa(pageRows) + " = 0"
}

// At returns the unpublished rows of the partitions $1 at the place $2. Not with ByID.
func (p *Polling) At() string {
	at := p.selectRows("0", "0") + p.unpublished("ANY ($1::int[])") + " AND " + p.by
	return at + " = $2::bigint UNION ALL " + at + " IS NULL AND $2::bigint = " + lowest
}

// Has reports whether At has a row whose id has the hash $3, or any row for 0.
func (p *Polling) Has() string {
	return "SELECT EXISTS (SELECT FROM (" + p.At() + ") AS r WHERE $3::bigint IN (0, r.row_id_hash))"
}

// among compares a value with a list. IS TRUE makes that a hashed filter, and not a join that may read the whole table.
func among(value, array string) string {
	return "((" + value + ") IN (SELECT " + array + ")) IS TRUE"
}

// Named returns the unpublished rows with the ids $1, as text. An empty one stands for NULL, and for ids too long for a parked entry.
func (p *Polling) Named() string {
	id := "concat(" + p.t.ID() + ")"
	return p.selectRows("0", "0") + p.t.From() + " WHERE " + p.t.Unpublished() + " AND (" + among(id, "unnest($1::text[])") +
		" OR '' = ANY ($1::text[]) AND octet_length(" + id + ") > 1024) ORDER BY " + p.t.order.SQL()
}

// Listed returns the unpublished rows of the partitions $1 whose ColID has the four low bytes of one of $2. ColVersion is a hash of the
// columns that make the event. With postponed, it also reads all rows whose time has not come.
func (p *Polling) Listed(postponed bool) string {
	from := p.unpublished("ANY ($1::int[])")
	if !postponed {
		from = And(from, p.t.IsDue())
	}
	return p.selectRows(p.event(), "0") + from + " AND " +
		among(p.t.IDHash()+" & 4294967295", "unnest($2::bigint[]) & 4294967295") + " ORDER BY " + p.t.order.SQL()
}

func (p *Polling) event() string {
	columns := p.t.lasting(p.t.order.Columns)
	for key := range strings.FieldsSeq("id created_at aggregate_type aggregate_id feature_id event_type version feature_version payload") {
		f := p.t.Binding.Field(key)
		columns = append(append(columns, f.Column), f.Columns...)
	}
	slices.Sort(columns)
	return hashOf(List(slices.Compact(columns), Column))
}

// Finish marks or deletes the rows with the ColRelation $1, the ColCtid $2 and the ColXmin $3.
func (p *Polling) Finish() string {
	return p.t.Finish() + " WHERE t.ctid = ANY ((SELECT $2::tid[])::tid[]) AND " +
		"((t.tableoid, t.ctid, t.xmin::text::bigint) IN (SELECT unnest($1::oid[]), unnest($2::tid[]), unnest($3::bigint[])) AND " + p.t.Unpublished() + ") IS TRUE"
}

// FinishListed marks or deletes the rows of the partitions $1 that have a ColID of $2 and a ColVersion, as in Listed, of $3.
func (p *Polling) FinishListed() string {
	return p.t.Finish() + " WHERE " + p.t.Unpublished() + " AND " + p.part + " = ANY ($1::int[]) AND CASE WHEN " +
		among(p.t.IDHash(), "unnest($2::bigint[])") + " THEN " + among(p.event(), "unnest($3::bigint[])") + " END"
}

// Count returns the number of unpublished rows whose time has come, up to $1, and for how many seconds the oldest has been waiting.
func (p *Polling) Count() string {
	if p.t.Due != "" {
		return p.countDue()
	}
	all := p.t.From() + " WHERE " + p.t.Unpublished()
	head := func(from string) string {
		return "(SELECT " + p.t.CreatedAt() + " AS created" + from + " ORDER BY " + p.by + " LIMIT 1) AS h"
	}
	heads := head(all)
	if !p.Whole {
		heads = everyPartition() + ", LATERAL " + head(p.unpublished("p.part"))
	}
	return "SELECT (SELECT count(*) FROM (SELECT" + all + " LIMIT $1) AS s), (SELECT extract(epoch FROM now() - min(h.created))::float8 FROM " + heads +
		" WHERE isfinite(h.created))"
}
