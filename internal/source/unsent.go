package source

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// UnsentColumn is a mapped column that the slot does not send.
type UnsentColumn struct {
	Name string
	// Generated is set for a generated column. Any other is omitted by the publication's column list.
	Generated bool
	// Needed is set if no row can be published without the column.
	Needed bool `db:"-"`
}

// Reason returns why the column is not sent.
func (c UnsentColumn) Reason() string {
	if c.Generated {
		return "it is generated, and the slot does not send generated columns"
	}
	return "the publication's column list omits it"
}

// UnsentColumns returns the mapped columns of an outbox that the publication does not send. PostgreSQL 18 sends a stored generated
// column if the publication lists it, or has publish_generated_columns.
func UnsentColumns(ctx context.Context, sql *pgx.Conn, publication string, t *event.Table) ([]UnsentColumn, error) {
	all, err := readUnsent(ctx, sql, publication, []*event.Table{t})
	return all[t.Name], err
}

// Unsent holds the UnsentColumns of outboxes, by the names of their tables.
type Unsent map[string][]UnsentColumn

// ReadUnsent reads the unsent columns of some outboxes together. With polling there are none.
func (s *Source) ReadUnsent(ctx context.Context, sql *pgx.Conn, outboxes []*Outbox) (Unsent, error) {
	if s.Polls() || len(outboxes) == 0 {
		return nil, nil
	}
	tables := make([]*event.Table, len(outboxes))
	for i, o := range outboxes {
		tables[i] = o.Table
	}
	return readUnsent(ctx, sql, s.Slot.Publication, tables)
}

// readUnsent needs one query, and a second one if any column is not sent.
func readUnsent(ctx context.Context, sql *pgx.Conn, publication string, tables []*event.Table) (Unsent, error) {
	const query = `WITH sent AS MATERIALIZED (SELECT named.name, found.oid, (SELECT to_jsonb(p) ->> 'pubgencols' FROM pg_publication p WHERE pubname = $2) AS generated,
			(SELECT nullif(to_jsonb(r) -> 'prattrs', 'null') FROM pg_publication_rel r
			  WHERE prrelid = found.oid AND prpubid = (SELECT oid FROM pg_publication WHERE pubname = $2)) AS listed
			FROM (SELECT DISTINCT unnest($1::text[]) AS name) AS named, LATERAL (` + pgcatalog.OIDOfNamed + ` OFFSET 0) AS found)
		SELECT sent.name, a.attname, a.attgenerated <> '' FROM sent JOIN pg_attribute a ON a.attrelid = sent.oid
		WHERE a.attnum > 0 AND NOT a.attisdropped
		  AND NOT coalesce(sent.listed @> to_jsonb(a.attnum), a.attgenerated = '' OR a.attgenerated = 's' AND sent.generated = 's', false)
		ORDER BY a.attnum`
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.Name
	}

	var (
		all    = Unsent{}
		table  string
		column UnsentColumn
	)
	rows, _ := sql.Query(ctx, query, names, publication) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&table, &column.Name, &column.Generated}, func() error {
		all[table] = append(all[table], column)
		return nil
	})
	var columns map[string][]event.Column
	if err == nil {
		columns, err = outboxsql.ColumnsOfAll(ctx, sql, slices.Collect(maps.Keys(all)))
	}
	if err != nil {
		return nil, fmt.Errorf("read the columns that publication %s sends: %w", publication, err)
	}

	for _, t := range tables {
		if unsent := all[t.Name]; len(unsent) > 0 {
			all[t.Name] = onlyMapped(t, columns[t.Name], unsent)
		}
	}
	return all, nil
}

// onlyMapped returns those of the unsent columns that an outbox maps, and sets their Needed. columns holds all that its table has.
func onlyMapped(t *event.Table, columns []event.Column, unsent []UnsentColumn) []UnsentColumn {
	binding, _ := t.BindColumns(columns) // CheckColumns reports the error
	unsent = slices.DeleteFunc(unsent, func(u UnsentColumn) bool { return !slices.Contains(binding.Mapped(), u.Name) })
	for i, u := range unsent {
		_, err := t.BindColumns(slices.DeleteFunc(slices.Clone(columns), func(c event.Column) bool { return c.Name == u.Name }))
		unsent[i].Needed = err != nil
	}
	return unsent
}

// requireSent returns an *event.SchemaError if the slot does not send a column that an outbox needs.
func (u Unsent) requireSent(o *Outbox) error {
	for _, c := range u[o.Table.Name] {
		if c.Needed {
			return &event.SchemaError{Table: o.Table.Name, Column: c.Name, Reason: c.Reason()}
		}
	}
	return nil
}
