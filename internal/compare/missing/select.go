package missing

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Select calls each with the keys (event.AppendKey) of the rows that a window selects, in the table's order.
func Select(ctx context.Context, tx pgx.Tx, of TableAndStream, w Window, each func(key string) error) error {
	s := side{TableAndStream: of}
	err := s.open(ctx, tx, w)
	if err == nil {
		sql := "SELECT " + s.identity() + s.t.From() + " WHERE " + s.selects() + " ORDER BY " + s.order.SQL()
		var ev event.Event
		err = s.t.Rows(ctx, tx, sql, nil, 0, func(row decoder.Tuple, _ outboxsql.Omitted) error {
			if !s.identify(&ev, row) {
				return nil
			}
			return each(string(ev.Key))
		})
	}
	if err != nil {
		return fmt.Errorf("select rows of %s: %w", of.Table.Name, err)
	}
	return nil
}
