package verify

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// OutboxesWith returns the outboxes that keep a row of the aggregate type/id which is not pending. One that cannot be read is an error, unless
// failures is set and receives it. Errors are *exitcode.Error.
func (v *Verifier) OutboxesWith(ctx context.Context, aggregate string, failures *Failures) (tables []string, err error) {
	conn, err := v.Source.ConnectSQL(ctx, "verify")
	if err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, conn)

	for _, o := range v.Source.Kept() {
		has := false
		err := outboxsql.Reading(ctx, conn, func(tx pgx.Tx) error {
			if err := failures.limitWait(ctx, v.Source, tx); err != nil {
				return err
			}
			return missing.EachKey(ctx, tx, missing.TableAndStream{Table: o.Spec()}, missing.Window{Aggregate: aggregate}, func(string) error {
				has = true
				return nil
			})
		})
		if has {
			tables = append(tables, o.Table.Name)
		}
		if err == nil || outboxsql.NotOfType(err) { // an id of another type is not in this table
			continue
		}
		if err := failures.leaveOut(v.Source, o.Table.Name, err); err != nil {
			return nil, errorpolicy.ToExit(err)
		}
	}
	return tables, nil
}
