package missing

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// firstMessage is one of a table's first messages in its stream.
type firstMessage struct {
	storedKey
	// copied means that it was published from the table. Its place in the stream then says nothing about when its row was written.
	copied bool
}

// firstRow is the row of such a message.
type firstRow struct {
	firstMessage
	// xid is the transaction that has last written it. With polling, that transaction has marked it.
	xid  uint64
	ctid string
	// ready is its Table.ReadyAt, or zero.
	ready time.Time
	// counter is its value in table.counter, or "".
	counter string
	// orderValues is nil if the table has no order, or the row no place in it.
	orderValues []string
}

// readFirstRows returns the rows of the messages, in the order of the messages. It leaves out those that were deleted.
func (t *table) readFirstRows(ctx context.Context, tx pgx.Tx, messages []firstMessage) (rows []firstRow, err error) {
	if len(messages) == 0 {
		return nil, nil
	}

	var ids []string
	byID := map[string][]int{}
	for i, m := range messages {
		ids = append(ids, event.KeyID(m.key))
		byID[undated(m.key)] = append(byID[undated(m.key)], i)
	}

	columns := []string{outboxsql.RowXID, "t.ctid", micros(t.sql.Times().ReadyAt()), outboxsql.Column(t.counter())}
	keysAt := len(columns)
	if t.ordered {
		columns = append(columns, t.order.PublishingKeys()...)
	}

	found := make([]*firstRow, len(messages))
	var ev event.Event
	sql := "SELECT " + strings.Join(columns, ", ") + ", " + t.identity() + t.sql.From() + " WHERE "
	take := func(row decoder.Tuple, _ outboxsql.Omitted) error {
		t.identify(&ev, row[len(columns):])
		xid, _ := strconv.ParseUint(string(row[0].Data), 10, 64) // a frozen row of an old cluster counts as 0
		for _, i := range byID[undated(string(ev.Key))] {
			if messages[i].isOf(string(ev.Key), hashID(ev.AggregateID), &t.As) {
				found[i] = &firstRow{
					firstMessage: messages[i],
					xid:          xid,
					ctid:         string(row[1].Data),
					ready:        fromMicros(row[2]),
					counter:      string(row[3].Data),
					orderValues:  comparableValues(row[keysAt:len(columns)]),
				}
			}
		}
		return nil
	}

	// Values of the column's type can use its index. If an id is none, the savepoint keeps the error from ending the transaction.
	err = pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
		return t.sql.Rows(ctx, tx, sql+t.sql.IDIn(ids), nil, len(columns), take)
	})
	if outboxsql.NotOfType(err) {
		err = t.sql.Rows(ctx, tx, sql+t.sql.HasID(ids), nil, len(columns), take)
	}

	for _, row := range found {
		if row != nil {
			rows = append(rows, *row)
		}
	}
	return rows, err
}

// micros returns the expression for a time in microseconds since 1970. It is NULL for a time such as infinity.
func micros(at string) string {
	return "CASE WHEN " + at + " BETWEEN '0002-01-01Z' AND '9999-01-01Z' THEN (extract(epoch FROM " + at + ") * 1000000)::bigint END"
}

func fromMicros(v decoder.Value) time.Time {
	n, err := strconv.ParseInt(string(v.Data), 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMicro(n)
}

// comparableValues returns the values before the first NULL, which cannot be compared.
func comparableValues(row decoder.Tuple) (values []string) {
	for _, value := range row {
		if value.Kind == decoder.ValueNull {
			break
		}
		values = append(values, string(value.Data))
	}
	return values
}
