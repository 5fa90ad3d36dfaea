package earlier

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// marks is what the table of an outbox shows about earlier publishing.
type marks struct {
	outbox *source.Outbox
	table  *outboxsql.Table
	// madeByMigrate and readable are the results of outboxsql.MadeByMigrate and outboxsql.MayRead.
	madeByMigrate, readable bool
	// marked is whether a row is marked as published. It is nil until that is known: see hasMarked.
	marked *bool
	// allPending is set if readAhead has seen that no row is settled.
	allPending bool
}

// describeMarks reads the catalog for those of some outboxes that fit their mapping, and have a mark column. It waits for no lock.
func (s Search) describeMarks(ctx context.Context, sql *pgx.Conn, outboxes []*source.Outbox) (all []*marks, err error) {
	described, err := s.source.Describe(ctx, sql)
	if err != nil {
		return nil, err
	}
	var batch pgx.Batch
	for _, o := range outboxes {
		t, err := described.Open(o)
		if err != nil && !errorpolicy.IsSchema(err) && !errors.Is(err, outboxsql.ErrMissing) {
			return nil, err
		}
		if t == nil || !t.Has(t.MarkColumn()) {
			continue
		}
		m := &marks{outbox: o, table: t}
		outboxsql.QueueOrigin(&batch, t.Name, &m.madeByMigrate, &m.readable)
		all = append(all, m)
	}
	if len(all) == 0 {
		return nil, nil
	}
	if err := pgsession.SendBatch(ctx, sql, &batch); err != nil {
		return nil, fmt.Errorf("read storage parameters and privileges of the outboxes: %w", err)
	}
	return all, nil
}

// readAhead looks for marked rows in many tables with each round trip. With pending, it also sets allPending of those that are not from
// tidegate migrate. It stops at a table that is slow, locked or faulty, and leaves that and the later ones to hasMarked.
func readAhead(ctx context.Context, sql *pgx.Conn, all []*marks, pending bool) error {
	all = slices.DeleteFunc(slices.Clone(all), func(m *marks) bool { return !m.readable })
	if len(all) < 2 {
		return nil
	}
	for group := range slices.Chunk(all, pgsession.ApartItems) {
		_, err := pgsession.SendApart(ctx, sql, group, func(batch *pgx.Batch, m *marks) {
			batch.Queue(existsSQL(m.table, m.table.Done())).QueryRow(func(row pgx.Row) error { return row.Scan(&m.marked) })
			if pending && !m.madeByMigrate {
				batch.Queue(outboxsql.SetLocal(outboxsql.AsReplicated...))
				batch.Queue("SELECT NOT (" + existsSQL(m.table, m.table.Settled()) + ")").QueryRow(func(row pgx.Row) error { return row.Scan(&m.allPending) })
			}
		})
		if sql.IsClosed() {
			return err
		}
		if err != nil {
			break
		}
	}
	return nil
}

// hasMarked reports whether a row is marked as published. It returns false if the role may not read the table.
func (m *marks) hasMarked(ctx context.Context, sql *pgx.Conn) (bool, error) {
	if m.marked == nil {
		marked, err := anyRow(ctx, sql, m.table, m.table.Done())
		if err != nil {
			return false, err
		}
		m.marked = &marked
	}
	return *m.marked, nil
}
