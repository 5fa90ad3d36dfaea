package outboxsql

import (
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
)

func checkDue(t *Table) error {
	if err := t.require("due", t.Due); err != nil || t.Due == "" {
		return err
	}
	if !isTime(t.TypeOf(t.Due)) {
		return &event.SchemaError{Table: t.Name, Column: t.Due, Reason: "set as due, but no time: name a column of type timestamptz, timestamp or date"}
	}
	return nil
}

// reached returns the condition that the time in the due column has come. It can use an index. Without a zone, the time is read as
// created_at is, and a date begins at midnight there.
//
// now() would not do: a transaction may have begun before the last batch of its partitions, and must see all rows of that one as due.
func (t Times) reached() string {
	if t.dueType == pgtype.TimestamptzOID {
		return Column(t.due) + " <= statement_timestamp()"
	}
	return Column(t.due) + " <= (statement_timestamp()" + AtZone(t.zone) + ")"
}

// IsDue returns the condition for rows that need not wait for their time. It is never NULL.
func (t Times) IsDue() string {
	if t.due == "" {
		return "true"
	}
	return "(" + Column(t.due) + " IS NULL OR " + t.reached() + ")"
}

// dueRanges returns IsDue as ranges of an index, in the table's order. With OR, a scan would not end at the first row that has to wait.
func (p *Polling) dueRanges() []string {
	switch {
	case p.t.Due == "":
		return []string{"true"}
	case p.t.order.Nullable:
		return []string{Column(p.t.Due) + " IS NULL", p.t.Times().reached()}
	}
	return []string{p.t.Times().reached()}
}

// DueAt returns when a row is due, as a timestamptz. It is NULL if the row has no such time.
func (t Times) DueAt() string {
	if t.due == "" || t.dueType == pgtype.TimestamptzOID {
		return Column(t.due) + "::timestamptz"
	}
	return "(" + Column(t.due) + "::timestamp" + AtZone(t.zone) + ")"
}

// notBefore returns the time for which a row waits, as text in the form of RFC 3339, or NULL.
func (t Times) notBefore() string {
	return "CASE WHEN NOT " + t.IsDue() + " THEN coalesce(to_char(" + t.DueAt() + AtZone("UTC") + `, 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), 'infinity') END`
}

// ReadyAt returns since when a row could be published: the later of CreatedAt and DueAt.
func (t Times) ReadyAt() string {
	if t.due == "" {
		return t.CreatedAt()
	}
	return "greatest(" + t.DueAt() + ", " + t.CreatedAt() + ")"
}

// Ready is Created for ReadyAt. With a due column, it uses no index.
func (t Times) Ready(operator string, at time.Time) string {
	if t.due == "" {
		return t.Created(operator, at)
	}
	return t.ReadyAt() + " " + operator + " " + timestamptz(at)
}

// lasting returns those of some columns that stay as they are when a row is postponed.
func (t *Table) lasting(columns []string) []string {
	return slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return name == t.Due })
}

// eachDueRange joins a query for each of the dueRanges.
func (p *Polling) eachDueRange(query func(within string) string) string {
	var all []string
	for _, within := range p.dueRanges() {
		all = append(all, query(within))
	}
	if len(all) == 1 {
		return all[0]
	}
	return "(" + strings.Join(all, ") UNION ALL (") + ")"
}

// firsts returns FROM for a value s.value of the first unpublished rows in a range of each partition. It reads no other rows.
func (p *Polling) firsts(value, within, limit string) string {
	parts, from := everyPartition()+", LATERAL ", p.unpublished(onePartition)
	if p.Whole {
		parts, from = "", p.t.From()+" WHERE "+p.t.Unpublished()
	}
	return " FROM " + parts + "(SELECT " + value + " AS value" + And(from, within) + p.orderBy() + " LIMIT " + limit + ") AS s"
}

// countDue is Count for a table with a due column.
func (p *Polling) countDue() string {
	rows := p.eachDueRange(func(within string) string { return "SELECT 1" + p.firsts("1", within, "$1") })
	heads := p.eachDueRange(func(within string) string {
		return "SELECT s.value" + p.firsts(p.t.Times().ReadyAt(), within, "1")
	})
	return "SELECT (SELECT count(*) FROM (SELECT FROM (" + rows + ") AS r LIMIT $1) AS s), " +
		"(SELECT extract(epoch FROM statement_timestamp() - min(h.value))::float8 FROM (" + heads + ") AS h WHERE isfinite(h.value))"
}

// CountNotDue returns the number of unpublished rows that wait for their time, up to $1. The table must have a due column.
func (p *Polling) CountNotDue() string {
	return "SELECT count(*) FROM (SELECT" + p.firsts("1", "NOT ("+p.t.Times().reached()+")", "$1") + " LIMIT $1) AS r"
}
