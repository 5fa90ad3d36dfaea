package instance

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Records returns the source's records in NATS. DialNATS must have succeeded.
func (r *Resources) Records() records.Store { return records.Of(r.Source, r.Conn) }

// Earlier returns the search for earlier uses of the source. DialNATS must have succeeded.
func (r *Resources) Earlier() earlier.Search { return earlier.In(r.Source, r.Conn) }

// RenewTakeover replaces a damaged record of a takeover. Publishing does not depend on it, so a failure is only logged.
func (r *Resources) RenewTakeover(ctx context.Context, lock *slotlock.Lock, o *source.Outbox) {
	if err := r.Records().Under(lock).RenewTakeover(ctx, o); err != nil && ctx.Err() == nil {
		r.Log.Warn("cannot check the record of the takeover; retrying at the next start", "table", o.Table.Name, "error", err, "hint", exitcode.Hint(err))
	}
}
