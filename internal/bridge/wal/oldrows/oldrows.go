// Package oldrows publishes the outbox rows that are older than the replication slot. It reads them in the snapshot that the
// slot exported when it was created, so together with the replication stream no row is missed. A first start publishes all of
// them; a replay publishes those that the streams lack.
package oldrows

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// CopyAll publishes every pending row that the slot's snapshot sees. It is a pipeline.OldRows.
func CopyAll(ctx context.Context, s *pipeline.Session, from *slot.Created, _ publish.Checkpoint) error {
	return withSnapshot(ctx, s, from, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, outboxsql.Savepoint); err != nil {
			return err
		}
		described, _ := s.Resources.Source.Describe(ctx, tx) // after an error, each outbox is opened alone, and reports its own
		samples, err := takeSamples(ctx, s, tx, described)
		if err != nil {
			return err
		}

		var count int64
		c := copier{session: s, late: event.LateInitial}
		for _, o := range s.Resources.Source.Outboxes {
			err := readAndUnlock(ctx, s, tx, o, described.Fitting(o), func(row outboxsql.Row) error {
				count++
				if count%100_000 == 0 {
					s.Log.Info("initial copy", "rows", count, "table", o.Table.Name)
				}
				samples[o].drop(row.Binding, row.Values)
				return c.publish(ctx, o, row)
			})
			if warnIfRewritten(s.Log, err) { // the copy begins again, in a snapshot that lacks the deleted rows of every outbox
				for other, left := range samples {
					err = errors.Join(err, left.recordLost(ctx, s, other))
				}
			}
			if err != nil {
				return err
			}

			if err := samples[o].recordLost(ctx, s, o); err != nil {
				return err
			}
			delete(samples, o)
		}
		s.Log.Info("initial copy: all rows read", "rows", count)
		return nil
	})
}

// readAndUnlock reads an outbox after outboxsql.Savepoint, and releases the table's locks. Otherwise a migration of this table, and
// every statement behind it, would wait until all other outboxes are copied.
func readAndUnlock(ctx context.Context, s *pipeline.Session, tx pgx.Tx, o *source.Outbox, known *outboxsql.Table, each func(outboxsql.Row) error) error {
	if err := outboxsql.Read(ctx, tx, o.Spec().Within(s.Resources.Conn.MaxPayload()), known, each); err != nil {
		return err
	}
	if err := outboxsql.RequireCurrent(ctx, tx, o.Table.Name, outboxsql.Unlock); !warnIfRewritten(s.Log, err) { // Read allows a table that was emptied
		return err
	}
	return nil
}

// withSnapshot calls do with a transaction that sees the slot's exported snapshot.
func withSnapshot(ctx context.Context, s *pipeline.Session, from *slot.Created, do func(pgx.Tx) error) error {
	conn, err := s.Resources.Source.ConnectSQL(ctx, "snapshot")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, conn)
	tx, err := outboxsql.Snapshot(ctx, conn, from.Snapshot)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	from.Release() // the transaction holds the snapshot now
	return do(tx)
}

// copier passes rows that were read from their tables to the pipeline.
type copier struct {
	session *pipeline.Session
	// late is the value of the header Tidegate-Late.
	late string
	// unnamed counts the rows without an id, by the hash of their values.
	unnamed map[[sha256.Size]byte]int
}

func (c *copier) publish(ctx context.Context, o *source.Outbox, row outboxsql.Row) error {
	r, err := c.session.NewOldRow(ctx, inflight.Record{
		Outbox: o, Binding: row.Binding, Values: row.Values, Omitted: row.Omitted, Origin: inflight.Origin{Late: c.late},
	})
	if err != nil {
		return err
	}
	if r.Event.ID == nil {
		r.Unnamed = c.nameOf(o, row.Values)
	}
	c.session.PublishOld(r)
	return nil
}

// nameOf returns what identifies a row without an id: its values, and its number among the rows with the same values. Reading the
// table again yields the same names.
func (c *copier) nameOf(o *source.Outbox, values decoder.Tuple) string {
	hash := sha256.New()
	fmt.Fprintf(hash, "%q", o.Table.Name)
	for _, v := range values {
		fmt.Fprintf(hash, "%c%q", v.Kind, v.Data)
	}
	sum := [sha256.Size]byte(hash.Sum(nil))
	if c.unnamed == nil {
		c.unnamed = map[[sha256.Size]byte]int{}
	}
	c.unnamed[sum]++
	return fmt.Sprintf(";%x;%d", sum, c.unnamed[sum]) // no key begins like this
}
