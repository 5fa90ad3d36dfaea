package records

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// ReadConsumers returns the record of package consumers, which declares its type. It is zero if there is none.
func ReadConsumers[T any](ctx context.Context, r Store) (T, error) {
	record, _, err := readRecord[T](ctx, r.conn, parking.ConsumersKey(r.sourceName()))
	return record, err
}

// WriteConsumers replaces that record, unless it is the same.
func WriteConsumers[T any](ctx context.Context, r Store, record T) error {
	return changeRecord(ctx, r.conn, parking.ConsumersKey(r.sourceName()), func(T) T { return record })
}
