package outboxsql

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Layout is what a poller compares in each batch, to notice that a migration has changed the columns of an outbox.
type Layout struct {
	Mark MarkIdentity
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

// ReadLayout reads the layout from the catalog. It is empty if the table does not exist, and its Mark is zero without that column.
// The statement before, which may be "", runs first in the same round trip.
func (s Spec) ReadLayout(ctx context.Context, conn *pgx.Conn, before string) (Layout, error) {
	schema, name, _ := strings.Cut(s.Name, ".")
	table := "(SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = " + Literal(schema) +
		" AND c.relname = " + Literal(name) + ")"
	query := "SELECT attname, atttypid, attrelid, attnum FROM pg_attribute WHERE attrelid = " + table + " AND attnum > 0 AND NOT attisdropped"
	results, err := conn.PgConn().Exec(ctx, before+"; "+query).ReadAll()
	if err != nil {
		return Layout{}, err
	}

	l := Layout{types: map[string]string{}}
	for _, row := range results[len(results)-1].Rows {
		column := string(row[0])
		l.types[column] = string(row[1])
		if column == s.MarkColumn() {
			l.Mark.Name = column
			_, err = fmt.Sscan(string(row[2])+" "+string(row[3]), &l.Mark.Table, &l.Mark.Number)
		}
	}
	return l, err
}
