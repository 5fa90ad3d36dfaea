package outboxsql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// Writer is the statement that has written the present version of a row.
type Writer struct {
	// XID is the id of its transaction or subtransaction, and Command counts the writing statements of the transaction before it.
	XID, Command uint32
}

// ReadAsBound calls each with the rows that meet a condition, as values for a binding of the replication stream. Columns that the
// binding does not read are NULL. The values are valid only during the call.
func ReadAsBound(ctx context.Context, q Querier, s Spec, b *event.Binding, where string, each func(decoder.Tuple, Writer)) error {
	t := &Table{Spec: s, Binding: b}
	mapped := b.Mapped()
	columns := List(t.names(), func(name string) string {
		if !slices.Contains(mapped, name) {
			return "NULL"
		}
		return Column(name)
	})
	const valuesAt = 2
	return t.Rows(ctx, q, "SELECT t.xmin, t.cmin, "+columns+t.From()+" WHERE "+where, nil, valuesAt, func(row decoder.Tuple, _ Omitted) error {
		xid, xidErr := strconv.ParseUint(string(row[0].Data), 10, 32)
		command, commandErr := strconv.ParseUint(string(row[1].Data), 10, 32)
		if err := errors.Join(xidErr, commandErr); err != nil {
			return err
		}
		each(row[valuesAt:], Writer{XID: uint32(xid), Command: uint32(command)})
		return nil
	})
}

// LastDefinedBy returns the id of the newest transaction that has defined one of some columns, or a value of their enums. It is 0 if
// all are too old to be compared with present ids.
func LastDefinedBy(ctx context.Context, q Querier, table string, columns []string) (xid uint32, err error) {
	const query = `SELECT coalesce((SELECT written.xid FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid,
		LATERAL (SELECT a.xmin UNION ALL SELECT e.xmin FROM pg_enum e WHERE e.enumtypid IN (t.oid, t.typbasetype, t.typelem)) AS written (xid)
		WHERE a.attrelid = $1::text::regclass AND a.attname::text = ANY ($2::text[]) AND age(written.xid) BETWEEN 0 AND 1 << 30
		ORDER BY age(written.xid) LIMIT 1), '0')::text::bigint`
	if err := q.QueryRow(ctx, query, Quote(table), columns).Scan(&xid); err != nil {
		return 0, fmt.Errorf("read the definition of %s: %w", table, err)
	}
	return xid, nil
}
