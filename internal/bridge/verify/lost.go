package verify

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Lost returns the rows that were deleted before they were published, by table. With save, it records those that no bridge has yet.
func (v *Verifier) Lost(ctx context.Context, save bool) (map[string]records.Lost, error) {
	return v.lostOf(ctx, v.Source.Kept(), save)
}

// lostOf is Lost for some outboxes.
func (v *Verifier) lostOf(ctx context.Context, outboxes []*source.Outbox, save bool) (map[string]records.Lost, error) {
	if v.Source.Polls() {
		return map[string]records.Lost{}, nil
	}

	if err := v.dialNATS(ctx); err != nil {
		return nil, err
	}
	sql, err := v.Source.ConnectSQL(ctx, "verify")
	if err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, sql)
	return unsent.ReadLosses(ctx, v.Source, sql, v.conn, outboxes, save)
}

// DismissLost ends the report of so many lost rows, by table.
func (v *Verifier) DismissLost(ctx context.Context, rows map[string]int) error {
	if _, err := v.Lost(ctx, true); err != nil {
		return err
	}
	for table, n := range rows {
		if err := v.store().Under(slotlock.None).DismissLost(ctx, table, n); err != nil {
			return err
		}
	}
	return nil
}
