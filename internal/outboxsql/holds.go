package outboxsql

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// CheckConstraints returns an *event.SchemaError if the length, the domain or a constraint of a column excludes a value of only or
// published. Open checks just the types. It needs USAGE on the schemas of the table and the types.
func CheckConstraints(ctx context.Context, tx pgx.Tx, t *Table) error {
	for _, column := range slices.Sorted(maps.Keys(t.Only)) {
		if err := checkCanHold(ctx, tx, t, "only", column, t.selected(column)); err != nil {
			return err
		}
	}
	m := t.Published
	if m.Column == "" || t.flagged() {
		return nil
	}
	values := notNull(m.Pending)
	if len(values) == 0 && len(m.Pending) > 0 { // only NULL
		if err := checkCanHold(ctx, tx, t, "published", m.Column, nil); err != nil {
			return err
		}
	}
	if m.Done != "" {
		values = append(values, m.Done)
	}
	return checkCanHold(ctx, tx, t, "published", m.Column, values)
}

// checkCanHold checks that a column can hold each value, or NULL if there is none. It ignores constraints on several columns. key names the
// setting, for the *event.SchemaError. A value that a domain refuses leaves tx aborted.
func checkCanHold(ctx context.Context, tx pgx.Tx, t *Table, key, column string, values []string) error {
	const query = `SELECT format_type(a.atttypid, a.atttypmod), a.attnotnull,
 ARRAY(SELECT pg_get_expr(c.conbin, c.conrelid) FROM pg_constraint c WHERE c.conrelid = a.attrelid AND c.contype = 'c' AND c.conkey = ARRAY[a.attnum])
 FROM pg_attribute a WHERE a.attrelid = to_regclass($1) AND a.attname = $2`
	var (
		typ     string
		notNull bool
		checks  []string
	)
	if err := tx.QueryRow(ctx, query, t.Quoted(), column).Scan(&typ, &notNull, &checks); err != nil {
		return fmt.Errorf("read constraints of column %s of %s: %w", column, t.Name, err)
	}
	if len(values) == 0 && notNull {
		outcome := map[string]string{"only": "no row is selected", "published": "every row counts as published"}
		return &event.SchemaError{Table: t.Name, Column: column, Reason: "set as " + key + ", but NOT NULL: " + outcome[key]}
	}
	for _, value := range values {
		// The cast cuts a value that is too long.
		sql := "SELECT (" + t.types().base(column) + " = " + Literal(value) + " AND " + And(checks...) + ") IS NOT FALSE" +
			" FROM (SELECT " + Literal(value) + "::" + typ + " AS " + ident(column) + ") AS t"
		var held bool
		err := tx.QueryRow(ctx, sql, pgx.QueryExecModeExec).Scan(&held)
		if err != nil && !pgerr.Is(err, pgerr.CheckViolation) {
			return fmt.Errorf("check %s of %s: %w", key, t.Name, err)
		}
		if held {
			continue
		}
		if len(checks) > 0 {
			typ += " CHECK " + And(checks...)
		}
		return &event.SchemaError{Table: t.Name, Column: column, Reason: fmt.Sprintf("the value %q of %s does not fit %s", value, key, typ)}
	}
	return nil
}
