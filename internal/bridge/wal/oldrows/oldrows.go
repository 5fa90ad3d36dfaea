// Package oldrows publishes the outbox rows that the replication slot will not send, before any row that it does. It reads them in a
// Snapshot. A first start publishes all of them, and so does the start that adds an outbox; a replay publishes those that the streams lack.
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
)

// CopyAll publishes every pending row that some outboxes have in a snapshot.
func CopyAll(ctx context.Context, s *pipeline.Session, from *Snapshot, outboxes []*source.Outbox) error {
	return from.read(ctx, s.Resources.Source, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, outboxsql.Savepoint); err != nil {
			return err
		}
		described, _ := s.Resources.Source.Describe(ctx, tx) // after an error, each outbox is opened alone, and reports its own
		samples, err := takeSamples(ctx, s, tx, outboxes, described)
		if err != nil {
			return err
		}

		var count int64
		c := copier{session: s, from: from, late: event.LateInitial}
		for _, o := range outboxes {
			err := readAndUnlock(ctx, s, tx, o, described.Fitting(o), func(row outboxsql.Row) error {
				count++
				if count%100_000 == 0 {
					s.Log.Info("initial copy", "rows", count, "table", o.Table.Name)
				}
				samples[o].drop(row.Binding, row.Values)
				if held, err := c.isHeld(o, row); held || err != nil {
					return err
				}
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

// copier passes rows that were read from their tables to the pipeline.
type copier struct {
	session *pipeline.Session
	from    *Snapshot
	// key is the buffer in which isHeld reads a row.
	key event.Event
	// late is the value of the header Tidegate-Late.
	late string
	// unnamed counts the rows without an id, by the hash of their values.
	unnamed map[[sha256.Size]byte]int
}

// isHeld reports whether the slot will send a row. One without an id cannot be recognized. It cannot be published either, so it is only
// parked twice.
func (c *copier) isHeld(o *source.Outbox, row outboxsql.Row) (bool, error) {
	if c.from.created != nil {
		return false, nil
	}
	_ = row.Binding.Fill(&c.key, row.Values) // a row that cannot be published has a key too
	held := c.from.holds(o.Table.Name, string(c.key.Key))
	return held, c.from.held.err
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
