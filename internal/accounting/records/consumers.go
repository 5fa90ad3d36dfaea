package records

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// consumers describes the record of the consumers that are late, and of the messages that they have lost. If it is damaged, a bridge
// begins it anew, and earlier losses may then be forgotten.
func consumers[T any](r Store) kvrecord.Record[T] {
	return kvrecord.Record[T]{
		Key: parking.ConsumersKey(r.sourceName()), Holds: "the record of late consumers and their losses",
		Step: "a running bridge begins it anew by itself",
	}
}

// ReadConsumers returns the record of late consumers, or the zero value if there is none. Package consumers declares its type T.
func ReadConsumers[T any](ctx context.Context, r Store) (T, error) {
	return read(ctx, r.conn, consumers[T](r))
}

// WriteConsumers stores the record of late consumers. It writes nothing if the stored value is equal. It overwrites a damaged record,
// and logs that.
func WriteConsumers[T any](ctx context.Context, r Writer, value T) error {
	record := consumers[T](r.Store)
	err := record.Change(ctx, r.lock, r.conn, func(T) T { return value })
	if damaged := kvrecord.Damage(err); damaged != nil {
		r.source.Log.Warn("beginning a damaged record anew; earlier losses of consumers may be forgotten", "error", damaged)
		_, err = record.Write(ctx, r.lock, r.conn, value, kvrecord.Version{Revision: damaged.Revision})
	}
	return errorpolicy.FromNATS(err)
}
