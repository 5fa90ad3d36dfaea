package polled

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// addTogether is addAlone for the outboxes of a source with fewer round trips. It returns the names of those that it has counted. It leaves
// out any without the index, and stops at one that is locked, slow or faulty: the caller counts the others alone, and meets the fault again.
func (c *Counter) addTogether(ctx context.Context, sql *pgx.Conn, described source.Described, outboxes []*source.Outbox, sum *Sum) (counted map[string]bool, err error) {
	const fewest = 3
	if len(outboxes) < fewest {
		return nil, nil
	}
	usual := pgsession.Setting{Name: "lock_timeout"}
	if err := sql.QueryRow(ctx, "SELECT current_setting($1)", usual.Name).Scan(&usual.Value); err != nil {
		return nil, err
	}
	if err := pgsession.Set(ctx, sql.PgConn(), pgsession.Setting{Name: usual.Name, Value: "10ms"}); err != nil {
		return nil, err
	}

	counted = map[string]bool{}
	for group := range slices.Chunk(outboxes, pgsession.ApartItems) {
		if err = c.addGroup(ctx, sql, described, group, sum, counted); err != nil {
			break
		}
	}
	if sql.IsClosed() {
		return nil, cmp.Or(err, ctx.Err())
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), source.AnswerTimeout) // others may use the connection next
	defer cancel()
	return counted, pgsession.Set(ctx, sql.PgConn(), usual)
}

// addGroup counts those of some outboxes that have the index, and adds their names to counted.
func (c *Counter) addGroup(ctx context.Context, sql *pgx.Conn, described source.Described, group []*source.Outbox, sum *Sum, counted map[string]bool) error {
	var tables []Table
	for _, o := range group {
		t, _, err := Open(ctx, sql, described, o)
		if err != nil {
			return err
		}
		if t.SQL.Indexed {
			tables = append(tables, t)
		}
	}

	var readings []*Reading
	if _, err := pgsession.SendApart(ctx, sql, tables, func(batch *pgx.Batch, t Table) { readings = append(readings, QueueReading(batch, t)) }); err != nil {
		return err
	}
	for i, t := range tables {
		if err := c.AddReading(ctx, sql, t, readings[i], sum); err != nil {
			return err
		}
		counted[t.Name] = true
	}
	return nil
}
