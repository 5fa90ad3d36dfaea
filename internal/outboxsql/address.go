package outboxsql

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Address finds a row again within one snapshot. Its number in the table's order does not: cmin breaks ties, and changes when another
// transaction updates the row.
type Address struct{ Table, Row uint64 }

// AddressColumns is the list for SELECT that AddressOf reads.
const AddressColumns = "t.tableoid, t.ctid"

// AddressOf parses the AddressColumns of a row.
func AddressOf(tableOID, ctid decoder.Value) Address {
	number := func(text string) uint64 {
		n, _ := strconv.ParseUint(text, 10, 32) // the server has written it
		return n
	}
	block, item, _ := strings.Cut(strings.Trim(string(ctid.Data), "()"), ",")
	return Address{number(string(tableOID.Data)), number(block)<<16 | number(item)}
}

// RowsAt calls each with the rows at some addresses, in their order. tx must have the snapshot in which the addresses were read. A row is valid only
// during the call. An address without a row is an error, after the calls for all others.
func RowsAt(ctx context.Context, tx pgx.Tx, t *Table, addresses []Address, each func(Row) error) error {
	tables, rows := make([]int64, len(addresses)), make([]string, len(addresses))
	for i, a := range addresses {
		tables[i], rows[i] = int64(a.Table), fmt.Sprintf("(%d,%d)", a.Row>>16, a.Row&0xffff)
	}
	// LIMIT keeps the planner from a join that reads the whole table.
	sql := "SELECT r.* FROM unnest($1::oid[], $2::tid[]) WITH ORDINALITY AS a(rel, tid, n), LATERAL (SELECT " + t.All() + t.From() +
		" WHERE t.ctid = a.tid AND t.tableoid = a.rel LIMIT 1) AS r ORDER BY a.n"
	found := 0
	err := t.Rows(ctx, tx, sql, []any{tables, rows}, 0, func(row decoder.Tuple, omitted Omitted) error {
		found++
		return each(Row{Binding: t.Binding, Values: row, Omitted: omitted})
	})
	if err == nil && found < len(addresses) {
		err = fmt.Errorf("%s no longer in the table", units.Count(len(addresses)-found, "row is", "rows are"))
	}
	return err
}
