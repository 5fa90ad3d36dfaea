package outboxsql

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Layout is what a poller compares in each batch, to notice that a migration has changed the columns of an outbox.
type Layout struct {
	Mark MarkIdentity
	// server is when the server was started that has answered, or "".
	server string
	// types holds the OID of each column's type, by the column's name.
	types map[string]string
}

// Retyped returns the name of a column that had another type in former, or "". Columns that were only added or dropped do not count.
func (l Layout) Retyped(former Layout) string {
	for name, now := range l.types {
		if before, existed := former.types[name]; existed && before != now {
			return name
		}
	}
	return ""
}

// HasMoved reports whether former was read from another server, or before a restart. A pooler can hide both from its clients.
func (l Layout) HasMoved(former Layout) bool {
	return l.server != "" && former.server != "" && l.server != former.server
}

// serverSQL is the expression for Layout.server. No setting changes its text.
const serverSQL = "(date_part('epoch', pg_postmaster_start_time()) * 1e6)::bigint::text"

// Equal reports whether two layouts have the same server, mark, columns and types.
func (l Layout) Equal(other Layout) bool {
	return l.server == other.server && l.Mark == other.Mark && maps.Equal(l.types, other.types)
}

// ReadLayout reads the layout from the catalog. It is empty if the table does not exist, and its Mark is zero without that column.
// The statement before, which may be "", runs first in the same round trip.
func (s Spec) ReadLayout(ctx context.Context, conn *pgx.Conn, before string) (Layout, error) {
	l, _, err := s.readLayout(ctx, conn, before, ClaimNone)
	return l, err
}

// ReadLayouts is ReadLayout for many tables in one query, by their names. It takes no lock.
func ReadLayouts(ctx context.Context, q Querier, specs []Spec) (map[string]Layout, error) {
	names, marks := make([]string, len(specs)), make([]string, len(specs))
	for i, s := range specs {
		names[i], marks[i] = s.Name, s.MarkColumn()
	}

	const query = `SELECT named.name, attname::text = named.mark, atttypid::text, attname::text, attrelid, attnum, ` + serverSQL + `
		FROM unnest($1::text[], $2::text[]) AS named (name, mark) JOIN pg_attribute ON attrelid = (` + pgcatalog.OIDOfNamed + `) WHERE attnum > 0 AND NOT attisdropped`
	var (
		table, typ, server string
		isMark             bool
		column             MarkIdentity
	)
	all := make(map[string]Layout, len(specs))
	rows, _ := q.Query(ctx, query, names, marks) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, []any{&table, &isMark, &typ, &column.Name, &column.Table, &column.Number, &server}, func() error {
		l := all[table]
		if l.types == nil {
			l.server, l.types = server, map[string]string{}
		}
		l.types[column.Name] = typ
		if isMark {
			l.Mark = column
		}
		all[table] = l
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read columns of %s: %w", units.NameOrNumber(names), err)
	}
	return all, nil
}

// TakeLocks runs the statement of Lock. It then reads the layout, makes a claim and applies AsReplicated, and returns the claimed partitions.
// The statement before, which may be "", runs first. All that takes one round trip. Outside a transaction, the locks end with the call.
func (t *Table) TakeLocks(ctx context.Context, conn *pgx.Conn, before string, claim Claim) (Layout, []int32, error) {
	return t.readLayout(ctx, conn, before+"; "+t.Lock(), claim)
}

func (s Spec) readLayout(ctx context.Context, conn *pgx.Conn, before string, claim Claim) (l Layout, claimed []int32, err error) {
	schema, name, _ := strings.Cut(s.Name, ".")
	table := "(SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = " + Literal(schema) +
		" AND c.relname = " + Literal(name) + ")"
	query := "SELECT attname, atttypid, attrelid, attnum, " + string(claim) + ", " + serverSQL + " FROM (" + SetLocal(AsReplicated...) + ") AS settings, pg_attribute" +
		" WHERE attrelid = " + table + " AND attnum > 0 AND NOT attisdropped"
	results, err := conn.PgConn().Exec(ctx, before+"; "+query).ReadAll()
	if err != nil {
		return Layout{}, nil, err
	}

	rows := results[len(results)-1].Rows
	l = Layout{types: map[string]string{}}
	for _, row := range rows {
		column := string(row[0])
		l.types[column], l.server = string(row[1]), string(row[5])
		if column == s.MarkColumn() {
			l.Mark.Name = column
			_, err = fmt.Sscan(string(row[2])+" "+string(row[3]), &l.Mark.Table, &l.Mark.Number)
		}
	}
	if err == nil && len(rows) > 0 { // the server evaluates the claim once, and repeats its result in each row
		err = conn.TypeMap().Scan(pgtype.Int4ArrayOID, pgtype.TextFormatCode, rows[0][4], &claimed)
	}
	return l, claimed, err
}
