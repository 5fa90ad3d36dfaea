// Package polled says whether an outbox can be polled, and counts its backlog. It needs neither NATS nor a running bridge.
package polled

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Problem is a reason why an outbox cannot be polled, or, if Mild is set, only slowly.
type Problem struct {
	Seen string
	// SQL fixes the problem. The table's owner runs it, or a superuser if it is ALTER ROLE.
	SQL []string
	// Grants takes the place of SQL if privileges are missing.
	Grants []privilege.Grant
	// Or is another fix, or "".
	Or string
	// OrderBy is what outboxes[].order_by must be set to after the SQL, as YAML. It is "" if the setting stays.
	OrderBy string
	Mild    bool
	// AddsColumn is set if SQL adds a column to the table.
	AddsColumn bool
	// denied is set if a grant fixes the problem.
	denied bool
	// readOnly is set if the role may read the table, but not mark or delete its rows.
	readOnly bool
}

// Hint returns the fix as text.
func (p *Problem) Hint() string {
	if len(p.Grants) > 0 {
		return strings.TrimSuffix(privilege.Describe(p.Grants), ";")
	}

	steps := slices.Clone(p.SQL)
	if p.OrderBy != "" {
		steps = append(steps, "set outboxes[].order_by: "+p.OrderBy)
	}
	if len(steps) == 0 {
		return p.Or
	}
	if p.Or != "" {
		steps = append(steps, "or "+p.Or)
	}
	return strings.Join(steps, "; ")
}

func (p *Problem) refusal(table string) error {
	return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("poll outbox %s: %s", table, p.Seen), Hint: p.Hint(), Denied: p.denied}
}

// Table is an outbox that can be polled.
type Table struct {
	Name      string
	Described *outboxsql.Table
	SQL       *outboxsql.Polling
	// FindsPending is that of outboxsql.Access.
	FindsPending bool
	// Behind stands in for the age of a backlog that is not counted: for how many seconds a poller has left rows unpublished.
	Behind slotmonitor.Number
}

// Open prepares the statements for an outbox, and returns its mild problems. It returns an *exitcode.Error if the table cannot be polled.
func Open(ctx context.Context, sql *pgx.Conn, d source.Described, o *source.Outbox) (t Table, mild []*Problem, err error) {
	return open(ctx, sql, d, o, false)
}

// OpenReadOnly is Open, but accepts a role that may not mark or delete rows.
func OpenReadOnly(ctx context.Context, sql *pgx.Conn, d source.Described, o *source.Outbox) (t Table, mild []*Problem, err error) {
	return open(ctx, sql, d, o, true)
}

func open(ctx context.Context, sql *pgx.Conn, d source.Described, o *source.Outbox, readOnly bool) (t Table, mild []*Problem, err error) {
	described, err := TableOf(d, o)
	if err != nil {
		return t, nil, err
	}
	access, problems, err := ExamineTable(ctx, sql, described)
	if err != nil {
		return t, nil, err
	}
	for _, problem := range problems {
		switch {
		case problem.Mild:
			mild = append(mild, problem)
		case !readOnly || !problem.readOnly:
			return t, nil, problem.refusal(o.Table.Name)
		}
	}
	t = Table{Name: o.Table.Name, Described: described, SQL: described.Polling(access.Indexed), FindsPending: access.FindsPending}
	t.Behind = slotmonitor.Unknown()
	return t, mild, nil
}

// Examine returns how to read an outbox, and its problems. It needs no privilege on the table. A missing table is an *exitcode.Error, and one
// with other columns than configured an *event.SchemaError.
func Examine(ctx context.Context, sql *pgx.Conn, o *source.Outbox) (t *outboxsql.Table, a outboxsql.Access, found []*Problem, err error) {
	if t, err = outboxsql.Open(ctx, sql, o.Spec()); err != nil {
		return nil, a, nil, adviseIfMissing(o, err)
	}
	if a, found, err = ExamineTable(ctx, sql, t); err != nil {
		return nil, a, nil, err
	}
	return t, a, found, nil
}

// TableOf returns the table of a described outbox, or the error of Examine if that is missing or does not fit.
func TableOf(d source.Described, o *source.Outbox) (*outboxsql.Table, error) {
	t, err := d.Open(o)
	return t, adviseIfMissing(o, err)
}

func adviseIfMissing(o *source.Outbox, err error) error {
	if !errors.Is(err, outboxsql.ErrMissing) {
		return err
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("poll outbox %s: the table does not exist", o.Table.Name),
		Hint: "create it (tidegate migrate up --url OWNER_URL), correct outboxes[].table, or remove it from outboxes if it is gone for good",
	}
}

// ExamineTable is Examine for a table that is described already. It waits if that table is locked, and for no other.
func ExamineTable(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) (a outboxsql.Access, found []*Problem, err error) {
	var altered *Problem  // the last one that adds a column. The index is created after it.
	order, _ := t.Order() // without one, the table is not Pollable
	if !t.Pollable() {
		var added string
		altered, added = unnumbered(t)
		order.Columns = []string{added}
		if t.Due != "" {
			order.Columns = []string{t.Due, added}
		}
		found = append(found, altered)
	}
	if t.Marks && !t.Has(t.MarkColumn()) {
		altered = &Problem{
			Seen: "it has no column " + outboxsql.PublishedAt, SQL: []string{"ALTER TABLE " + t.Quoted() + " ADD COLUMN " + outboxsql.PublishedAt + " timestamptz"},
			Or: "set outboxes[].published to the column that marks published rows; or poll.published: delete, but never for an event store. " +
				"Every row without a mark will be published: first mark or delete those already published",
			AddsColumn: true,
		}
		found = append(found, altered)
	}

	if a, err = outboxsql.ReadAccess(ctx, sql, t, order.Columns...); err != nil {
		return a, nil, err
	}
	if !a.Reads || !a.Writes {
		grants, err := privilege.Missing(ctx, sql.PgConn(), append(privilege.ToRead(t.Name), t.ToFinish()...))
		if err != nil {
			return a, nil, err
		}
		found = append(found, &Problem{
			Seen: "role " + a.Role + " may not read and " + Finishes(t.Marks) + " its rows", Grants: grants,
			denied: true, readOnly: a.Reads,
		})
	}
	if a.RowSecurity {
		found = append(found, &Problem{Seen: "row security may hide rows from role " + a.Role, SQL: []string{"ALTER ROLE " + pgquote.Ident(a.Role) + " BYPASSRLS"}, denied: true})
	}

	switch {
	case a.Indexed:
	case altered != nil:
		altered.SQL = append(altered.SQL, a.CreateIndex...)
	case a.Unhashable != "" && len(a.CreateIndex) == 0:
		found = append(found, &Problem{
			Seen: "no index can have its unpublished rows by aggregate, because of the type of column " + a.Unhashable + ": one batch runs at a time",
			Or:   "if that is too slow, make the column text, and run tidegate doctor again", Mild: true,
		})
	default:
		found = append(found, &Problem{Seen: "no index of unpublished rows by aggregate: one batch runs at a time, and may read the whole table", SQL: a.CreateIndex, Mild: true})
	}
	return a, found, nil
}

// Finishes returns what happens to published rows.
func Finishes(marks bool) string {
	if marks {
		return "mark"
	}
	return "delete"
}

// unnumbered returns the problem of a table without an order column, and the column that its fix adds.
func unnumbered(t *outboxsql.Table) (p *Problem, added string) {
	added = t.FreeName(outboxsql.Seq)
	p = &Problem{
		Seen: "no integer column orders its rows", SQL: []string{outboxsql.AddColumn(t.Name, added)},
		Or:         "set outboxes[].order_by to a column that increases with every insert, such as its time",
		AddsColumn: true,
	}
	if added != outboxsql.Seq {
		p.OrderBy = config.InlineYAML(added)
		if t.Due != "" {
			p.OrderBy = config.InlineYAML([]string{t.Due, added})
		}
	}
	if t.Due != "" {
		p.Or = "set outboxes[].order_by to " + t.Due + " and then a column that increases with every insert, such as its time"
	}
	return p, added
}
