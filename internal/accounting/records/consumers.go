package records

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// consumers describes the record of late consumers. After damage it begins anew, so their earlier losses may be forgotten.
func consumers[T any](r Store) kvrecord.Record[T] {
	return kvrecord.Record[T]{
		Key: parking.ConsumersKey(r.sourceName()), Holds: "the record of late consumers and their losses",
		Step: "a running bridge begins it anew by itself",
	}
}

// ReadConsumers returns the record of package consumers, which declares its type. It is zero if there is none.
func ReadConsumers[T any](ctx context.Context, r Store) (T, error) {
	return read(ctx, r.conn, consumers[T](r))
}

// WriteConsumers replaces that record, unless it is the same. It also replaces a damaged one.
func WriteConsumers[T any](ctx context.Context, r Store, value T) error {
	record := consumers[T](r)
	err := record.Change(ctx, r.conn, func(T) T { return value })
	if damaged := kvrecord.Damage(err); damaged != nil {
		r.source.Log.Warn("beginning a damaged record anew; earlier losses of consumers may be forgotten", "error", damaged)
		_, err = record.Write(ctx, r.conn, value, kvrecord.Version{Revision: damaged.Revision})
	}
	return errorpolicy.FromNATS(err)
}
