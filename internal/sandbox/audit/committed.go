package audit

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
)

// Table describes how to read the rows of an outbox.
type Table struct {
	Source string // name of the source in message ids
	Name   string // schema.table
	From   string // a table that keeps every row ever committed to the outbox; empty: the outbox itself does

	ID            string // column
	CreatedAt     string // column; empty: the id is a uuid, or there is no such column
	AggregateType string // column; empty: Collection is the aggregate type of every row
	Collection    string
	AggregateID   string // column

	// OrderBy is a column whose order is the commit order within each aggregate. A sequence number that is assigned at insert
	// qualifies only if no two transactions write to an aggregate at once, for example because each locks the aggregate's own row
	// first. Otherwise the transaction that inserts first may commit second, and the Report counts correct messages as out of
	// order.
	OrderBy string
}

// Outbox returns the Table of the generic outbox that the migrations create.
func Outbox(source string) Table {
	return Table{
		Source: source, Name: "public.outbox", ID: "id",
		AggregateType: "aggregate_type", AggregateID: "aggregate_id", OrderBy: "seq",
	}
}

// FeatureOutbox returns the Table of the feature outbox that the migrations create.
func FeatureOutbox(source string) Table {
	return Table{
		Source: source, Name: "public.feature_outbox", ID: "id",
		Collection: "features", AggregateID: "feature_id", OrderBy: "seq",
	}
}

// Committed records every row of an outbox that is committed now. The writers should have ended: the message of a row that is
// committed later counts as Extra.
func (l *Ledger) Committed(ctx context.Context, conn *pgx.Conn, table Table) error {
	rows, err := conn.Query(ctx, table.query())
	if err != nil {
		return fmt.Errorf("read %s: %w", table.Name, err)
	}
	var id, aggregateType, aggregateID string
	var made int64
	_, err = pgx.ForEachRow(rows, []any{&id, &made, &aggregateType, &aggregateID}, func() error {
		msgID := event.AppendMsgID(nil, table.Source, table.Name, event.AppendKey(nil, []byte(id), made), "")
		key := event.AggregateKey(nil, table.Name, []byte(aggregateType), []byte(aggregateID))
		return l.Commit(string(msgID), string(key))
	})
	if err != nil {
		return fmt.Errorf("read %s: %w", table.Name, err)
	}
	return nil
}

func (t Table) query() string {
	kind := "'" + strings.ReplaceAll(t.Collection, "'", "''") + "'"
	if t.AggregateType != "" {
		kind = column(t.AggregateType)
	}
	made := strconv.FormatInt(event.Undated, 10)
	if t.CreatedAt != "" {
		made = fmt.Sprintf("coalesce((extract(epoch FROM %s) * 1000000)::bigint, %s)", column(t.CreatedAt), made)
	}
	return fmt.Sprintf("SELECT %s::text, %s, %s::text, %s::text FROM %s AS o ORDER BY o.%s",
		column(t.ID), made, kind, column(t.AggregateID), t.Rows(), column(t.OrderBy))
}

// Rows returns the name of the table that holds every committed row, quoted for SQL.
func (t Table) Rows() string {
	name := t.Name
	if t.From != "" {
		name = t.From
	}
	return pgx.Identifier(strings.SplitN(name, ".", 2)).Sanitize()
}

func column(name string) string { return pgx.Identifier{name}.Sanitize() }
