package outboxsql

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// PublishedAt is the column in which polling marks published rows, unless another is configured.
const PublishedAt = "published_at"

// PublishedColumn is how a row shows that it is published. With both Pending and Done, a row may be in a third state, such as FAILED.
type PublishedColumn struct {
	Column, Done string
	// At names a timestamp column that is set too.
	At string
	// Pending holds the values of rows that are to be published. event.Null stands for NULL.
	Pending []string
}

func (c PublishedColumn) hasValues() bool { return c.Done != "" || len(c.Pending) > 0 }

// MarkColumn returns the column that shows whether a row is published, or "". Open requires it only if it is configured.
func (s Spec) MarkColumn() string {
	if s.Published.Column == "" && s.Marks {
		return PublishedAt
	}
	return s.Published.Column
}

// checkMark returns an *event.SchemaError if the columns of outboxes[].published are missing, or their types do not suit its settings. It does
// not check the default mark.
func checkMark(t *Table) error {
	m := t.Published
	if err := t.require("published", m.Column, m.At); err != nil || m.Column == "" {
		return err
	}
	wrong := func(column, reason string) error {
		return &event.SchemaError{Table: t.Name, Column: column, Reason: reason}
	}
	typeShowsState := isTime(t.TypeOf(m.Column)) || t.flagged() || t.inMillis()
	switch {
	case !m.hasValues() && !typeShowsState:
		return wrong(m.Column, "neither a timestamp nor a boolean: set published.pending and published.done")
	case t.Marks && m.hasValues() && m.Done == "":
		return wrong(m.Column, "no value to mark rows with: set published.done, or poll.published: delete")
	case m.At != "" && (m.At == m.Column || !isTime(t.TypeOf(m.At))):
		return wrong(m.At, "published.at must be a timestamp column other than published.column")
	}
	return nil
}

// checkValues has the server read the configured values as values of their columns, so that a wrong one is named.
func checkValues(ctx context.Context, q Querier, t *Table) error {
	for _, column := range slices.Sorted(maps.Keys(t.Only)) {
		if values := t.selected(column); len(values) > 0 {
			if _, err := equal(ctx, q, t, "only", column, values[0], values); err != nil {
				return ofKey("only", err)
			}
		}
	}
	return ofKey("published", checkMarkValues(ctx, q, t))
}

// checkMarkValues checks that the done and pending values fit the mark's type, and that done is not also pending. Without a done value, it
// compares a pending one, only so that the server parses them all.
func checkMarkValues(ctx context.Context, q Querier, t *Table) error {
	m := t.Published
	if !m.hasValues() {
		return checkMillis(ctx, q, t)
	}
	value, pending := m.Done, notNull(m.Pending)
	if value == "" {
		if len(pending) == 0 {
			return nil
		}
		value = pending[0]
	}
	same, err := equal(ctx, q, t, "published", m.Column, value, pending)
	if same && m.Done != "" {
		return &event.SchemaError{Table: t.Name, Column: m.Column, Reason: "published.done is also a value of published.pending"}
	}
	return err
}

// inMillis reports whether the configured mark is a time in epoch milliseconds.
func (t *Table) inMillis() bool {
	return t.Published.Column != "" && !t.Published.hasValues() && t.TypeOf(t.Published.Column) == pgtype.Int8OID
}

// checkMillis refuses a bigint mark that is not NULL in new rows, which would all count as published.
func checkMillis(ctx context.Context, q Querier, t *Table) error {
	if !t.inMillis() {
		return nil
	}
	const query = `SELECT attnotnull OR atthasdef FROM pg_attribute a JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
		WHERE nspname || '.' || relname = $1 AND attname = $2`
	var filled bool
	if err := q.QueryRow(ctx, query, t.Name, t.Published.Column).Scan(&filled); err != nil {
		return fmt.Errorf("check published of %s: %w", t.Name, err)
	}
	if filled {
		return &event.SchemaError{Table: t.Name, Column: t.Published.Column, Reason: "not NULL in new rows: set published.pending and published.done"}
	}
	return nil
}

// equal reports whether a value is one of others, in the type of a column. Typed parameters need no privilege on the type's schema. A value that
// does not fit the type is an *event.SchemaError, which names the setting key. q must be a *pgx.Conn or a pgx.Tx.
func equal(ctx context.Context, q Querier, t *Table, key, column, value string, others []string) (bool, error) {
	conn := connOf(q)
	if conn == nil {
		return false, fmt.Errorf("check %s of %s: %T is no connection", key, t.Name, q)
	}
	sql := "SELECT $1 IN (" + strings.TrimSuffix("NULL, "+List(others, Literal), ", ") + ")"
	result := conn.PgConn().ExecParams(ctx, sql, [][]byte{[]byte(value)}, []uint32{t.TypeOf(column)}, nil, nil).Read()
	if refusal := (*pgconn.PgError)(nil); errors.As(result.Err, &refusal) && (NotOfType(refusal) || refusal.Code == pgerr.UndefinedFunction) {
		return false, &event.SchemaError{Table: t.Name, Column: column, Reason: "a value of " + key + " does not fit: " + refusal.Message}
	}
	if result.Err != nil {
		return false, fmt.Errorf("check %s of %s: %w", key, t.Name, result.Err)
	}
	return string(result.Rows[0][0]) == "t", nil
}

// NotOfType reports whether a statement failed because a text was not a value of its type.
func NotOfType(err error) bool {
	return strings.HasPrefix(pgerr.Code(err), "22")
}

// firstUserOID is the lowest OID of a type that is not built in.
const firstUserOID = 16384

// HasCustomMarkType reports whether the type of the mark is not built in, as with an enum.
func (t *Table) HasCustomMarkType() bool { return t.types().isCustom(t.MarkColumn()) }

// Ours returns the condition of outboxes[].only. Like the other conditions it may be NULL: negate it with IS NOT TRUE.
func (t *Table) Ours() string {
	var terms []string
	for _, name := range slices.Sorted(maps.Keys(t.Only)) {
		values := t.selected(name)
		null := Column(name) + " IS NULL"
		switch len(values) {
		case len(t.Only[name]):
			terms = append(terms, t.types().isOneOf(name, values))
		case 0:
			terms = append(terms, null)
		default:
			terms = append(terms, "("+null+" OR "+t.types().isOneOf(name, values)+")")
		}
	}
	return And(terms...)
}

// selected returns the values of a column of outboxes[].only, without NULL.
func (t *Table) selected(column string) []string { return notNull(t.Only[column]) }

func notNull(values []string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(value string) bool { return value == event.Null })
}

func (c columnTypes) isOneOf(column string, values []string) string {
	in := " IN (" + List(values, Literal) + ")"
	// citext and some collations ignore case, which a slot's filter cannot. CASE keeps the planner from expecting hardly any row.
	if oid := c.of(column); oid == pgtype.TextOID || oid == pgtype.VarcharOID || oid >= firstUserOID {
		return And(c.base(column)+in, "CASE WHEN "+Column(column)+"::text"+bytewise+in+" THEN true END")
	}
	return Column(column) + in
}

// flagged reports whether the mark is a boolean.
func (t *Table) flagged() bool { return t.TypeOf(t.MarkColumn()) == pgtype.BoolOID }

// isPending returns the condition for pending rows. column is the mark's column as SQL. flag means that it is a boolean. Pending decides if it is
// set; otherwise every value but Done is pending. Without either, NULL is, and false too.
func (c PublishedColumn) isPending(column string, flag bool) string {
	values := notNull(c.Pending)
	in := column + " IN (" + List(values, Literal) + ")"
	switch {
	case len(values) > 0 && len(values) < len(c.Pending):
		return "(" + column + " IS NULL OR " + in + ")"
	case len(values) > 0:
		return in
	case len(c.Pending) > 0:
	case c.Done != "":
		return column + " IS DISTINCT FROM " + Literal(c.Done)
	case flag:
		return column + " IS NOT TRUE"
	}
	return column + " IS NULL"
}

// Unpublished returns the condition for our rows that are pending. Without a mark, all are.
func (t *Table) Unpublished() string {
	if t.MarkColumn() == "" {
		return t.Ours()
	}
	return And(t.Published.isPending(t.types().base(t.MarkColumn()), t.flagged()), t.Ours())
}

// Done returns the condition for our rows that are marked as published. Without a mark, none is.
func (t *Table) Done() string {
	column := t.types().base(t.MarkColumn())
	switch {
	case t.MarkColumn() == "":
		return "false"
	case t.Published.Done != "":
		return And(column+" = "+Literal(t.Published.Done), t.Ours())
	}
	return And("NOT ("+t.Published.isPending(column, t.flagged())+")", t.Ours())
}

// Stays returns the condition for rows that must not be deleted, however old: those of others, those in a third state and, if polling
// marks rows, pending ones. It is never NULL.
func (t *Table) Stays() string {
	switch {
	case !t.Marks:
		return "(" + t.Unpublished() + " OR " + t.Done() + ") IS NOT TRUE"
	case len(t.Only) == 0 && !t.Published.hasValues(): // the same, in the form that the index has
		return t.Unpublished()
	}
	return "(" + t.Done() + ") IS NOT TRUE"
}

// Finish returns the statement that marks published rows, or deletes them. The caller adds WHERE, with Unpublished.
func (t *Table) Finish() string {
	if t.Deletes {
		return "DELETE" + t.From()
	}
	value := t.now(t.MarkColumn())
	switch {
	case t.Published.Done != "":
		value = Literal(t.Published.Done)
	case t.flagged():
		value = "true"
	case t.inMillis():
		value = "(extract(epoch FROM " + t.Times().markTime() + ") * 1000)::bigint"
	}
	sql := "UPDATE " + t.Quoted() + " AS t SET " + markName(t.MarkColumn()) + " = " + value
	if t.Published.At != "" {
		sql += ", " + ident(t.Published.At) + " = " + t.now(t.Published.At)
	}
	return sql
}

// Lock returns a statement that takes the table locks of Finish. LOCK TABLE needs more than a privilege on one column. EXPLAIN locks the
// table, its partitions and their indexes, and fires no trigger.
func (t *Table) Lock() string {
	if t.Deletes || t.Published.Column != "" { // this also fails for a value that is too long, before a row is sent
		return "EXPLAIN " + t.Finish()
	}
	return "EXPLAIN UPDATE " + t.Quoted() + " SET " + PublishedAt + " = NULL"
}

// markName quotes a column of the mark, unless it is the usual one.
func markName(column string) string {
	if column == PublishedAt {
		return column
	}
	return ident(column)
}
