package source

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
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
	const query = `SELECT a.attname, a.attgenerated <> '' FROM pg_attribute a
		JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
		LEFT JOIN pg_publication p ON p.pubname = $3 LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid
		WHERE n.nspname = $1 AND c.relname = $2 AND a.attnum > 0 AND NOT a.attisdropped
		  AND NOT coalesce(nullif(to_jsonb(r) -> 'prattrs', 'null') @> to_jsonb(a.attnum),
		                   a.attgenerated = '' OR a.attgenerated = 's' AND to_jsonb(p) ->> 'pubgencols' = 's', false)
		ORDER BY a.attnum`
	schema, name, _ := strings.Cut(t.Name, ".")
	rows, _ := sql.Query(ctx, query, schema, name, publication) // CollectRows returns the error
	unsent, err := pgx.CollectRows(rows, pgx.RowToStructByPos[UnsentColumn])
	var columns []event.Column
	if err == nil && len(unsent) > 0 {
		columns, err = outboxsql.Columns(ctx, sql, t.Name)
	}
	if err != nil {
		return nil, fmt.Errorf("read published columns of %s: %w", t.Name, err)
	}
	binding, _ := t.BindColumns(columns) // CheckColumns reports the error
	unsent = slices.DeleteFunc(unsent, func(u UnsentColumn) bool { return !slices.Contains(binding.Mapped(), u.Name) })
	for i, u := range unsent {
		_, err := t.BindColumns(slices.DeleteFunc(slices.Clone(columns), func(c event.Column) bool { return c.Name == u.Name }))
		unsent[i].Needed = err != nil
	}
	return unsent, nil
}

// requireSent returns an *event.SchemaError if the slot does not send a column that an outbox needs.
func (s *Source) requireSent(ctx context.Context, sql *pgx.Conn, o *Outbox) error {
	if s.Polls() {
		return nil
	}
	unsent, err := UnsentColumns(ctx, sql, s.Slot.Publication, o.Table)
	for _, c := range unsent {
		if c.Needed {
			return &event.SchemaError{Table: o.Table.Name, Column: c.Name, Reason: c.Reason()}
		}
	}
	return err
}
