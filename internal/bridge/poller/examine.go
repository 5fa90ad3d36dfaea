package poller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/backfill"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/roworder"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Problem is a reason why an outbox cannot be polled, or, if Mild is set, only slowly or out of order.
type Problem struct {
	Seen    string
	SQL     []string // fixes it; run by the table's owner, or by a superuser for ALTER ROLE
	Or      string   // another fix, "" if there is none
	OrderBy string   // what outboxes[].order_by must be set to after the SQL; "": it stays
	Mild    bool
}

func (p *Problem) hint() string {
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
	return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("poll outbox %s: %s", table, p.Seen), Hint: p.hint()}
}

// Examine returns how to read an outbox, and its problems. It needs no privilege on the table. A missing table is an *exitcode.Error, and one with other columns than configured an *event.SchemaError.
func Examine(ctx context.Context, sql *pgx.Conn, o *source.Outbox) (b *event.Binding, by roworder.Order, found []*Problem, err error) {
	marks := o.PublishedAt != "" // else published rows are deleted
	name := o.Table.Name
	columns, err := source.TableColumns(ctx, sql, name)
	if err != nil {
		return nil, by, nil, fmt.Errorf("read columns of %s: %w", name, err)
	}
	if len(columns) == 0 {
		return nil, by, nil, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("poll outbox %s: the table does not exist", name),
			Hint: "create it (tidegate migrate up), or correct outboxes[].table",
		}
	}
	if b, err = o.Table.BindColumns(columns); err != nil {
		return nil, by, nil, err
	}
	order, err := o.Rows().Order(b)
	if unordered := (*backfill.OrderError)(nil); err != nil && !errors.As(err, &unordered) {
		return nil, by, nil, err
	}
	alter := "ALTER TABLE " + o.QuotedName() + " ADD COLUMN "
	var altered *Problem // the last one that adds a column. The index is created after it.
	if slices.ContainsFunc(columns, func(c event.Column) bool { return c.Name == order && roworder.IsInteger(c) }) {
		if by, err = roworder.Read(ctx, sql, name, order, b); err != nil {
			return nil, by, nil, err
		}
		if doubt := by.Doubt(); doubt != "" {
			found = append(found, &Problem{Seen: doubt, Or: roworder.Hint, Mild: true})
		}
	} else {
		altered, order = unnumbered(o, b)
		found = append(found, altered)
	}
	if marks && !slices.ContainsFunc(columns, func(c event.Column) bool { return c.Name == source.PublishedAt }) {
		altered = &Problem{
			Seen: "it has no column " + source.PublishedAt, SQL: []string{alter + source.PublishedAt + " timestamptz"},
			Or: "set poll.published: delete. In both cases every row of the table will be published: first mark or delete those already published",
		}
		found = append(found, altered)
	}
	_, id := b.AggregateColumns()
	a, err := readAccess(ctx, sql, name, id, order, marks)
	if err != nil {
		return nil, by, nil, fmt.Errorf("read privileges on %s: %w", name, err)
	}
	if !a.reads || !a.writes {
		found = append(found, &Problem{Seen: "role " + a.role + " may not read and " + finishes(marks) + " its rows", SQL: Rights(name, a.role, marks)})
	}
	if a.rowSecurity {
		found = append(found, &Problem{Seen: "row security may hide rows from role " + a.role, SQL: []string{"ALTER ROLE " + pgx.Identifier{a.role}.Sanitize() + " BYPASSRLS"}})
	}
	if a.cached != "" {
		found = append(found, &Problem{
			Seen: "sessions take several values of " + order + " at once, so rows are published out of order", Mild: true,
			SQL: []string{"ALTER SEQUENCE " + a.cached + " CACHE 1"},
		})
	}
	index := a.createIndex(name, id, order, marks)
	switch {
	case a.indexed:
	case altered != nil:
		altered.SQL = append(altered.SQL, index...)
	default:
		found = append(found, &Problem{Seen: "no index of unpublished rows: every batch reads the whole table", SQL: index, Mild: true})
	}
	return b, by, found, nil
}

// finishes returns what happens to published rows.
func finishes(marks bool) string {
	if marks {
		return "mark"
	}
	return "delete"
}

// unnumbered returns the problem of a table whose order column is missing or no integer, and the column that its fix adds.
func unnumbered(o *source.Outbox, b *event.Binding) (p *Problem, added string) {
	added = roworder.Default
	for n := 2; slices.ContainsFunc(b.Columns(), func(c event.Column) bool { return c.Name == added }); n++ {
		added = roworder.Default + strconv.Itoa(n)
	}
	p = &Problem{
		Seen: "no integer column orders its rows", SQL: []string{roworder.AddColumn(o.Table.Name, added, cmp.Or(o.OrderBy, b.CreatedAtColumn()))},
		Or: "set outboxes[].order_by to an integer column that increases with every insert",
	}
	if o.OrderBy != "" || added != roworder.Default {
		p.OrderBy = added
	}
	return p, added
}

// access is what the role may do with an outbox, and whether the table has the index that Index creates.
type access struct {
	role                                string
	reads, writes, rowSecurity, indexed bool
	cached                              string   // the sequence of the order column, if sessions cache its values; else ""
	partitioned, nameTaken              bool     // nameTaken: a relation has the usual name of the index
	large                               []string // its large partitions that lack the index, quoted
}

func readAccess(ctx context.Context, sql *pgx.Conn, table, id, order string, marks bool) (a access, err error) {
	writes := "has_table_privilege(c.oid, 'DELETE')"
	if marks {
		writes = "has_table_privilege(c.oid, 'UPDATE') OR EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attname = '" + source.PublishedAt +
			"' AND NOT a.attisdropped AND has_column_privilege(c.oid, a.attnum, 'UPDATE'))"
	}
	schema, name, _ := strings.Cut(table, ".")
	err = sql.QueryRow(ctx, `SELECT current_user::text, has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'), `+writes+`, row_security_active(c.oid),
 `+hasIndex("c.oid", "$3", "$4", marks)+`, c.relkind = 'p', EXISTS (SELECT FROM pg_class x WHERE x.relnamespace = n.oid AND x.relname = $5),
 ARRAY(SELECT (pg_identify_object('pg_class'::regclass, l.relid, 0)).identity FROM pg_partition_tree(c.oid) l
   WHERE l.level > 0 AND pg_relation_size(l.relid) > `+smallBytes+` AND NOT `+hasIndex("l.relid", "$3", "$4", marks)+`),
 coalesce((SELECT format('%I.%I', sn.nspname, sc.relname) FROM pg_depend d JOIN pg_sequence s ON s.seqrelid = d.objid
   JOIN pg_class sc ON sc.oid = s.seqrelid JOIN pg_namespace sn ON sn.oid = sc.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = d.refobjsubid
   WHERE d.refobjid = c.oid AND d.refclassid = 'pg_class'::regclass AND d.classid = 'pg_class'::regclass AND a.attname = $4 AND s.seqcache > 1 LIMIT 1), '')
 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = $1 AND c.relname = $2`, schema, name, id, order, indexName(table, marks)).
		Scan(&a.role, &a.reads, &a.writes, &a.rowSecurity, &a.indexed, &a.partitioned, &a.nameTaken, &a.large, &a.cached)
	return a, err
}
