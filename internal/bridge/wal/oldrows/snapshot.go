package oldrows

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Snapshot shows the rows that a slot will not send. Together with the slot, it has every row once.
//
// A new slot has exported such a snapshot. For a slot that exists, it is a snapshot of the present, without the rows that the slot holds.
// Those keep their place in the slot, and so their order and their headers. The caller closes a Snapshot.
type Snapshot struct {
	// Name is for SET TRANSACTION SNAPSHOT.
	Name string
	// upto is an LSN before which all its rows were committed.
	upto decoder.LSN

	// created is nil for a slot that existed.
	created *slot.Created
	// conn and tx are nil until the snapshot of a new slot is read.
	conn *pgx.Conn
	tx   pgx.Tx
	// held has the keys of the rows that the slot will send.
	held *keySet
	// inserts counts these rows, and those without a key.
	inserts int64
	// straddles has the tables with a row in the transaction at Slot.Covered.
	straddles map[string]bool
}

// OfNewSlot returns the snapshot that a slot has exported.
func OfNewSlot(created *slot.Created) *Snapshot {
	return &Snapshot{Name: created.Snapshot, upto: created.ConsistentPoint, created: created, held: newKeySet(0)}
}

// Slot is a slot that exists, and is free.
type Slot struct {
	// Confirmed is its confirmed_flush_lsn.
	Confirmed decoder.LSN
	// Covered is the checkpoint's position. A session skips the rows up to it, even if the slot sends them.
	Covered event.Position
}

// BesideSlot takes a snapshot, and reads the slot up to there without confirming anything. sql must be idle. It returns
// errorpolicy.ErrConcurrentStart if the slot has moved.
func BesideSlot(ctx context.Context, src *source.Source, sql *pgx.Conn, kept Slot) (_ *Snapshot, err error) {
	s := &Snapshot{held: newKeySet(0)}
	defer func() {
		if err != nil {
			s.Close(ctx)
		}
	}()
	if s.conn, err = src.ConnectSQL(ctx, "snapshot"); err != nil {
		return nil, err
	}
	if s.tx, s.upto, err = outboxsql.BeginReadUpTo(ctx, s.conn); err != nil {
		return nil, err
	}
	if err := s.tx.QueryRow(ctx, "SELECT pg_export_snapshot()").Scan(&s.Name); err != nil {
		return nil, fmt.Errorf("export a snapshot: %w", err)
	}
	if len(src.Outboxes) == 0 {
		return s, nil
	}
	return s, s.ReadSlot(ctx, src, sql, kept)
}

// ReadSlot finds the rows that the slot holds. Call it again after the slot was advanced.
func (s *Snapshot) ReadSlot(ctx context.Context, src *source.Source, sql *pgx.Conn, kept Slot) error {
	s.held.close()
	s.held = newKeySet(keysInMemory)
	s.straddles = map[string]bool{}
	s.inserts = 0
	keys, err := newKeyReader(ctx, src, sql, func(table, key string, commit decoder.LSN) error {
		if commit == kept.Covered.Commit {
			s.straddles[table] = true
		}
		return s.held.add(table, key)
	})
	if err != nil {
		return err
	}

	src.Log.Info("reading the slot ahead, to tell its rows from older ones", "from", kept.Confirmed.String(), "to", s.upto.String())
	from := src.Slot
	from.From = kept.Covered.Commit
	confirmed, err := slot.Peek(ctx, from, sql, s.upto, func(c slot.Change) error {
		if c.Commit >= s.upto {
			return nil
		}
		if c.Kind == decoder.KindInsert {
			s.inserts++
		}
		return keys.take(c)
	})
	if err == nil {
		err = keys.end()
	}
	if err == nil && confirmed != kept.Confirmed {
		return errorpolicy.ErrConcurrentStart
	}
	s.held.seal()
	return err
}

// holds reports whether the slot will send a row. It knows a row by its id alone if created_at could not be read there, as in one that
// is too large. Check s.held.err before a result is used.
func (s *Snapshot) holds(table, key string) bool {
	if s.held.has(table, key) {
		return true
	}
	id, _, isDated := strings.Cut(key, "@")
	return isDated && s.held.has(table, id)
}

// HasRowsOfSlot reports whether some outboxes have, in the snapshot, every row that the slot holds before an LSN.
func (s *Snapshot) HasRowsOfSlot(ctx context.Context, src *source.Source, sql *pgx.Conn, kept Slot, before decoder.LSN, outboxes []*source.Outbox) (bool, error) {
	part := &Snapshot{upto: before, held: newKeySet(0)}
	defer part.Close(ctx)
	if err := part.ReadSlot(ctx, src, sql, kept); err != nil {
		return false, err
	}
	var present int64
	c := copier{from: part}
	for _, o := range outboxes {
		err := outboxsql.Read(ctx, s.tx, o.Spec(), nil, func(row outboxsql.Row) error {
			held, err := c.isHeld(o, row)
			if held {
				present++
			}
			return err
		})
		if err != nil {
			return false, err
		}
	}
	return present == part.inserts, nil
}

// MaySkip reports whether a session may skip a row of a table that counts as held, because the checkpoint covers a part of its transaction.
func (s *Snapshot) MaySkip(table string) bool { return s.straddles[table] }

// read calls do with a transaction that sees the snapshot, and closes the snapshot.
func (s *Snapshot) read(ctx context.Context, src *source.Source, do func(pgx.Tx) error) (err error) {
	defer s.Close(ctx)
	if s.created != nil {
		if s.conn, err = src.ConnectSQL(ctx, "snapshot"); err != nil {
			return err
		}
		if s.tx, err = outboxsql.Snapshot(ctx, s.conn, s.Name); err != nil {
			return err
		}
		s.created.Release() // the transaction holds the snapshot now
	}
	return do(s.tx)
}

// Close ends the snapshot. It may be called more than once.
func (s *Snapshot) Close(ctx context.Context) {
	if s.tx != nil {
		_ = s.tx.Rollback(context.WithoutCancel(ctx)) // a pooler then keeps its connection
	}
	if s.conn != nil {
		source.CloseSQL(ctx, s.conn)
	}
	if s.created != nil {
		s.created.Release()
	}
	s.held.close()
	s.conn, s.tx = nil, nil
}
