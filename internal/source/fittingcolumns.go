package source

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// FittingColumns returns the columns that an outbox's table has now, or none if a new row could not be read as configured.
func (s *Source) FittingColumns(ctx context.Context, sql *pgx.Conn, o *Outbox) ([]event.Column, error) {
	columns, err := outboxsql.Columns(ctx, sql, o.Table.Name)
	if err == nil {
		_, err = o.Table.BindColumns(columns)
	}
	if err == nil {
		err = s.requireSent(ctx, sql, o)
	}
	if errorpolicy.IsSchema(err) {
		return nil, nil
	}
	return columns, err
}
