package outboxsql

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// ErrMissing is the error of Open for a table that does not exist.
var ErrMissing = errors.New("the table does not exist")

// Opened is what the catalog says about one table.
type Opened struct {
	// Table is nil if Unfit is set.
	Table *Table
	// Columns is also set for a table that does not fit. It is empty for one that does not exist.
	Columns []event.Column
	// Unfit wraps ErrMissing, or is an *event.SchemaError, or a *KeyError that wraps one.
	Unfit error
}

// Open describes a table from the catalog, which needs no privilege on it, and no lock. The error may be that of Opened.Unfit.
func Open(ctx context.Context, q Querier, s Spec) (*Table, error) {
	return only(OpenAll(ctx, q, []Spec{s}))
}

// OpenAll is Open for many tables, whose results are in the order of specs. A table that is missing or does not fit is no error of OpenAll.
//
// It needs two queries for all tables together. A table needs further ones only for configured values, and for types that are not built in.
// The server checks those values by parsing them, so within a transaction, one that does not fit aborts the transaction.
func OpenAll(ctx context.Context, q Querier, specs []Spec) ([]Opened, error) {
	names := make([]string, len(specs))
	for i, s := range specs {
		names[i] = s.Name
	}
	columns, err := ColumnsOfAll(ctx, q, names)
	if err != nil {
		return nil, fmt.Errorf("read columns of %s: %w", units.NameOrNumber(names), err)
	}
	return openAll(ctx, q, specs, columns)
}

// openAll is OpenAll with the columns of each table.
func openAll(ctx context.Context, q Querier, specs []Spec, columns map[string][]event.Column) ([]Opened, error) {
	all := make([]Opened, len(specs))
	var fitting []*Table
	for i, s := range specs {
		o := &all[i]
		o.Columns = columns[s.Name]
		if len(o.Columns) == 0 {
			o.Unfit = fmt.Errorf("read columns of %s: %w", s.Name, ErrMissing)
		} else if o.Table, o.Unfit = Describe(s, o.Columns); o.Unfit == nil {
			fitting = append(fitting, o.Table)
		}
	}
	if err := addGrowth(ctx, q, fitting); err != nil {
		return nil, err
	}

	passed := map[string]bool{}
	for i := range all {
		o := &all[i]
		if o.Table == nil {
			continue
		}
		switch err := checkWithServer(ctx, q, o.Table, passed); {
		case errors.As(err, new(*event.SchemaError)):
			o.Table, o.Unfit = nil, err
		case err != nil:
			return nil, err
		}
	}
	return all, nil
}

// checkWithServer checks the configured values, and reads what types need that are not built in. passed holds the checks that
// other tables have passed, so that tenants with the same settings and types need them only once.
func checkWithServer(ctx context.Context, q Querier, t *Table, passed map[string]bool) error {
	if values := typedValues(t); !passed[values] || t.inMillis() { // checkMillis asks about the table itself
		if err := checkValues(ctx, q, t); err != nil {
			return err
		}
		passed[values] = true
	}
	if zone := "zone " + t.TimeZone; !passed[zone] {
		if err := checkZone(ctx, q, t); err != nil {
			return ofKey("time_zone", err)
		}
		passed[zone] = true
	}
	if err := t.readHiddenTypes(ctx, q); err != nil {
		return err
	}
	return t.readMarkKind(ctx, q)
}

// typedValues returns the configured values with the types of their columns, as a key for the result of checkValues.
func typedValues(t *Table) string {
	types := map[string]uint32{t.Published.Column: t.TypeOf(t.Published.Column)}
	for column := range t.Only {
		types[column] = t.TypeOf(column)
	}
	return fmt.Sprintf("%#v %#v %#v", t.Only, t.Published, types)
}

// only returns the result for a single table.
func only(all []Opened, err error) (*Table, error) {
	if err != nil {
		return nil, err
	}
	return all[0].Table, all[0].Unfit
}

// Columns reads the columns of a table from the catalog. It returns none if the table does not exist. For a domain, it returns the base
// type.
func Columns(ctx context.Context, q Querier, table string) ([]event.Column, error) {
	all, err := ColumnsOfAll(ctx, q, []string{table})
	return all[table], err
}

// ColumnsOfAll is Columns for many tables in one query, by their names.
func ColumnsOfAll(ctx context.Context, q Querier, tables []string) (map[string][]event.Column, error) {
	all := make(map[string][]event.Column, len(tables))
	if len(tables) == 0 {
		return all, nil
	}

	const query = `WITH RECURSIVE typed AS (
		SELECT named.name, a.attnum, a.attname, t.oid, t.typbasetype FROM (SELECT DISTINCT unnest($1::text[]) AS name) AS named
		JOIN pg_attribute a ON a.attrelid = (` + pgcatalog.OIDOfNamed + `) JOIN pg_type t ON t.oid = a.atttypid
		WHERE a.attnum > 0 AND NOT a.attisdropped
		UNION ALL SELECT d.name, d.attnum, d.attname, t.oid, t.typbasetype FROM typed d JOIN pg_type t ON t.oid = d.typbasetype)
		SELECT name, attname, oid FROM typed WHERE typbasetype = 0 ORDER BY attnum`
	var (
		table  string
		column event.Column
	)
	rows, _ := q.Query(ctx, query, tables) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, []any{&table, &column.Name, &column.TypeOID}, func() error {
		all[table] = append(all[table], column)
		return nil
	})
	return all, err
}
