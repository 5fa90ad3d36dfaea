package source

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// FittingColumns returns the columns that an outbox's table has now, or none if a new row could not be read as configured.
func (s *Source) FittingColumns(ctx context.Context, sql *pgx.Conn, o *Outbox) ([]event.Column, error) {
	all, err := s.FittingColumnsOf(ctx, sql, []*Outbox{o})
	return all[o], err
}

// FittingColumnsOf is FittingColumns for many outboxes together. The result has an entry for each.
func (s *Source) FittingColumnsOf(ctx context.Context, sql *pgx.Conn, outboxes []*Outbox) (map[*Outbox][]event.Column, error) {
	names := make([]string, len(outboxes))
	for i, o := range outboxes {
		names[i] = o.Table.Name
	}
	columns, err := outboxsql.ColumnsOfAll(ctx, sql, names)
	if err != nil {
		return nil, err
	}
	unsent, err := s.ReadUnsent(ctx, sql, outboxes)
	if err != nil {
		return nil, err
	}

	fitting := map[*Outbox][]event.Column{}
	for _, o := range outboxes {
		fitting[o] = nil
		if _, unfit := o.Table.BindColumns(columns[o.Table.Name]); unfit == nil && unsent.requireSent(o) == nil {
			fitting[o] = columns[o.Table.Name]
		}
	}
	return fitting, nil
}
