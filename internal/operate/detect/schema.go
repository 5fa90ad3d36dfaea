package detect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Omitted is a table that a pattern matches, and that is left out. Fix is "" if the table is not meant to be published.
type Omitted struct{ Table, Reason, Fix string }

// IsPattern reports whether a name stands for all tables of a schema. A table that is named * is written schema."*".
func IsPattern(name string) bool { return strings.HasSuffix(name, ".*") }

// member is a table of a schema.
type member struct {
	schema, name string
	root         string // for a partition, its topmost table as schema.table
	extension    string
	hidden       bool // row security applies to the role
	role         string
}

// membersQuery lists the tables of the schema $1, for the role $2. A role that does not exist yet bypasses no row security.
var membersQuery = `SELECT c.relname::text,
    coalesce((SELECT rn.nspname || '.' || r.relname FROM pg_class r JOIN pg_namespace rn ON rn.oid = r.relnamespace
      WHERE c.relispartition AND r.oid = pg_partition_root(c.oid)), ''),
    coalesce((SELECT min(extname::text) FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
      WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e'), ''),
    ` + pgcatalog.HidesRows("c", "(SELECT oid FROM pg_roles WHERE rolname = role.name)") + `, role.name
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, coalesce(nullif($2::text, ''), current_user::text) AS role(name)
  WHERE n.nspname = $1 AND c.relkind IN ('r', 'p', 'f') ORDER BY c.relname`

// expand adds the tables that the patterns match, except those that are named as a table or as an outbox.
func (p *Proposal) expand(ctx context.Context, conn *pgx.Conn, all []*relation, named []string, r Request) error {
	outboxes, err := chooseNamed(all, r.Outboxes, "outbox")
	if err != nil {
		return err
	}
	schemas, err := schemasOf(ctx, conn, r.Tables)
	if err != nil {
		return err
	}
	if err := readPublished(ctx, conn, all); err != nil {
		return fmt.Errorf("look for outboxes: %w", err)
	}

	named = append(outboxes, named...)
	for _, schema := range schemas {
		var members []member
		m := member{schema: schema}
		err := charset.ForEachRow(ctx, conn, membersQuery, []any{schema, r.Role}, []any{&m.name, &m.root, &m.extension, &m.hidden, &m.role}, func() error {
			members = append(members, m)
			return nil
		})
		if err != nil {
			return fmt.Errorf("list the tables of schema %s: %w", schema, err)
		}
		if members == nil {
			p.Empty = append(p.Empty, schema)
		}

		for _, m := range members {
			rootSchema, _, _ := strings.Cut(m.root, ".")
			if slices.Contains(named, m.table()) || slices.Contains(named, m.root) || slices.Contains(schemas, rootSchema) {
				continue // a partition goes with its table
			}
			if err := p.add(ctx, conn, all, m, r.Former[m.table()]); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// schemasOf returns the schemas of the patterns among names, each once. Case matters only if a name is ambiguous without it.
func schemasOf(ctx context.Context, conn *pgx.Conn, names []string) (schemas []string, err error) {
	var all []string
	var one string
	err = charset.ForEachRow(ctx, conn, `SELECT nspname::text FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema' ORDER BY 1`,
		nil, []any{&one}, func() error {
			all = append(all, one)
			return nil
		})
	if err != nil {
		return nil, fmt.Errorf("list schemas: %w", err)
	}

	for _, pattern := range names {
		if !IsPattern(pattern) {
			continue
		}
		schema := strings.ReplaceAll(strings.TrimSuffix(pattern, ".*"), `"`, "")
		like := []string{schema}
		if !slices.Contains(all, schema) {
			like = slices.DeleteFunc(slices.Clone(all), func(s string) bool { return !strings.EqualFold(s, schema) })
		}
		if len(like) != 1 {
			return nil, &exitcode.Error{
				Code: exitcode.Usage, Err: fmt.Errorf("find tables %q: no such schema", pattern), Hint: fmt.Sprintf("write one of %q before .*", all[:min(len(all), 20)]),
			}
		}
		if !slices.Contains(schemas, like[0]) {
			schemas = append(schemas, like[0])
		}
	}
	return schemas, nil
}

func (m member) table() string { return m.schema + "." + m.name }

// add proposes a table that a pattern matches, or omits it. It omits whatever would stop the SQL of init --sql, or the bridge.
// The first reason that applies is given. Omitting is no error, and a table that was dropped meanwhile is in neither list.
func (p *Proposal) add(ctx context.Context, conn *pgx.Conn, all []*relation, m member, former config.FormerItem) error {
	omit := func(reason, fix string) error {
		p.Omitted = append(p.Omitted, Omitted{m.table(), reason, fix})
		return nil
	}

	switch word := shquote.Word(m.table()); {
	case m.extension != "":
		return omit("it belongs to extension "+m.extension, "")
	case m.schema == "tidegate" || m.schema == "tidegate_inbox":
		return omit("it belongs to tidegate", "")
	case m.root != "":
		return omit("it is a partition of "+m.root, "add --table "+shquote.Word(m.root))
	case strings.Contains(m.schema+m.name, "."):
		return omit("its name or that of its schema contains a dot, which tables[].table does not allow", "rename it")
	case isOutbox(ctx, conn, all, m.table()):
		return omit("it looks like an outbox", "add --outbox "+word+" to publish its rows as events, or --table "+word+" for its changes")
	}

	t, err := proposeTable(ctx, conn, m.table(), former)
	var refused *slot.RefusedError
	switch {
	case errors.As(err, &refused):
		return omit(refused.Seen, pgquote.Printable(refused.Fix))
	case errors.Is(err, outboxsql.ErrMissing): // dropped meanwhile
		return nil
	case err != nil:
		return err
	case t.conflict != "":
		return omit("its replica identity would make UPDATE fail because of "+t.conflict,
			"change that; a table without a geometry can have a primary key and REPLICA IDENTITY DEFAULT instead")
	case m.hidden:
		return omit("row security may hide rows from role "+m.role,
			"ALTER ROLE "+pgquote.Ident(m.role)+" BYPASSRLS; -- once the role exists; all rows are then published")
	}
	if err := t.check(); err != nil {
		return omit("its entry would not be valid: "+strings.Join(strings.Fields(err.Error()), " "), "rename it, or write its entry by hand")
	}

	t.Matched = true
	p.Tables = append(p.Tables, t)
	return nil
}

// isOutbox reports whether the search for outboxes takes a table, or tidegate publishes it as one already.
func isOutbox(ctx context.Context, conn *pgx.Conn, all []*relation, name string) bool {
	i := slices.IndexFunc(all, func(t *relation) bool { return t.Name == name })
	if i < 0 {
		return false
	}
	g := newGuess(ctx, conn, all[i])
	isTaken := g.recognize(ctx, conn, all, false) && (!g.isQueue() || hasOutboxQueue(g.t, g.only))
	streamsEvents := g.Streamed && g.id != nil && g.payload != nil // recognize has found these columns
	return isTaken || g.Polled || streamsEvents
}

// check loads a configuration that has only this table.
func (t Table) check() error {
	t.Questions = nil
	var page strings.Builder
	d := config.Draft{Values: map[string]string{"postgres.url": "postgres://localhost/app"}, Tables: []config.DraftItem{t.Item()}}
	if err := d.Write(&page); err != nil {
		return err
	}
	_, _, err := config.Load(config.Options{Text: page.String(), Environ: []string{}})
	return err
}
