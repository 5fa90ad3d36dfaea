package verify

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Lost returns the rows that were deleted before they were published, by table. With save, it records those that no bridge has yet.
func (v *Verifier) Lost(ctx context.Context, save bool) (map[string]records.Lost, error) {
	all := map[string]records.Lost{}
	if v.Source.Polls() {
		return all, nil
	}

	if err := v.dialNATS(ctx); err != nil {
		return nil, err
	}
	sql, err := v.Source.ConnectSQL(ctx, "verify")
	if err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, sql)

	for _, o := range v.Source.Kept() {
		all[o.Table.Name], err = unsent.Losses{Source: v.Source, SQL: sql, NATS: v.conn, Outbox: o}.Read(ctx, save)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// DismissLost ends the report of so many lost rows of a table.
func (v *Verifier) DismissLost(ctx context.Context, table string, rows int) error {
	if _, err := v.Lost(ctx, true); err != nil {
		return err
	}
	return v.store().DismissLost(ctx, table, rows)
}
