// Package unsent keeps track of outbox rows that nothing will publish by itself. A slot sends only inserts that are made after their table
// has joined it, so each outbox has a table.Boundary in NATS that describes the other rows. Polling passes over rows whose status it does
// not know.
package unsent

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/table"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Start is the start of a session with a slot.
type Start struct {
	Source *source.Source
	NATS   *publish.Conn
	SQL    *pgx.Conn
	// Checkpoint is the one on which the start was decided. It is nil at a first start.
	Checkpoint *publish.Checkpoint
	// Snapshot is the exported snapshot in which a first start copies rows, or "".
	Snapshot string
	// Replay is set if the start replaces a lost slot.
	Replay bool
}

// IsNew reports whether a checkpoint shows that the slot has not published an outbox before.
func IsNew(cp *publish.Checkpoint, o *source.Outbox) bool {
	var known slot.Catalog
	return json.Unmarshal(cp.Catalog, &known) == nil && !slices.Contains(known.Names(), o.Table.Name)
}

// RecordBoundaries stores a boundary for each outbox that lacks one, or whose boundary no longer applies.
func (s *Start) RecordBoundaries(ctx context.Context) error {
	for _, o := range s.Source.Kept() {
		t, err := o.Fitting(ctx, s.SQL)
		if err != nil {
			return err
		}
		if t == nil {
			continue
		}
		if s.Checkpoint == nil || IsNew(s.Checkpoint, o) {
			err = s.join(ctx, o, t)
		} else if err := s.resume(ctx, o, t); err != nil { // without a boundary, every row is kept
			s.Source.Log.Warn("cannot record which rows are older than the slot; tidegate maintain may keep published rows", "table", o.Table.Name, "error", err)
		}
		if err != nil {
			return fmt.Errorf("record which rows of %s are older than the slot: %w", o.Table.Name, err)
		}
	}
	return nil
}

// join stores the boundary of an outbox that the slot publishes from now on.
func (s *Start) join(ctx context.Context, o *source.Outbox, t *table.Table) error {
	b, err := s.begin(ctx, t, false)
	if err == nil && s.Checkpoint != nil && s.Source.Config.Slot.Snapshot != "skip" {
		b.Joined, err = s.describe(ctx, t, t.Unpublished())
	}
	if err != nil {
		return err
	}
	return s.Source.ChangeBoundary(ctx, s.NATS, o, func(table.Boundary) table.Boundary { return b })
}

// resume brings the boundary of an outbox up to date with its table and its settings.
func (s *Start) resume(ctx context.Context, o *source.Outbox, t *table.Table) error {
	stored, err := s.Source.ReadBoundary(ctx, s.NATS, o)
	if err != nil {
		return err
	}
	b, err := t.NewBoundary(ctx, s.SQL)
	if err != nil {
		return err
	}
	if stored.Of == b.Of && b.Selection.Within(stored.Selection) {
		return s.Source.ChangeBoundary(ctx, s.NATS, o, func(now table.Boundary) table.Boundary {
			now.Selection = b.Selection
			return now
		})
	}
	proven := false
	if stored.Of == (table.Identity{}) && !s.Replay {
		if b, proven, err = Infer(ctx, s.Source, s.NATS, s.SQL, s.Checkpoint, o, t); err != nil {
			return err
		}
	}
	if !proven {
		if b, err = s.begin(ctx, t, true); err != nil {
			return err
		}
		if b.Unknown, err = s.describe(ctx, t, t.Unpublished()); err != nil {
			return err
		}
	}
	if stored.Of == b.Of { // only the settings select more rows now
		b.Joined, b.Parts = stored.Joined, stored.Parts
	}
	return s.Source.ChangeBoundary(ctx, s.NATS, o, func(table.Boundary) table.Boundary { return b })
}

// begin returns a boundary with the rows that are not pending now, and with the partitions that are attached now.
func (s *Start) begin(ctx context.Context, t *table.Table, early bool) (table.Boundary, error) {
	b, err := t.NewBoundary(ctx, s.SQL)
	if err != nil {
		return b, err
	}
	attached, err := t.Attachments(ctx, s.SQL)
	if b.Parts = listParts(attached, early); err == nil && t.Withholds() {
		b.Withheld, err = s.describe(ctx, t, t.NotPending())
	}
	return b, err
}

func listParts(attached []table.Attachment, early bool) map[uint32]table.Attached {
	parts := map[uint32]table.Attached{}
	for _, a := range attached {
		parts[a.OID] = table.Attached{Mark: a.Mark, Early: early}
	}
	return parts
}

func (s *Start) describe(ctx context.Context, t *table.Table, where string) (table.RowSet, error) {
	return describe(ctx, s.SQL, s.Snapshot, t, where, source.MostIDs(s.NATS))
}

// describeFor is how long a start may read a table.
const describeFor = 10 * time.Second

// describe returns the rows that meet a condition, in an exported snapshot or else now. A slot needs no privilege on the table, and must not
// wait for it. So if the rows cannot be read, describe returns all that exist.
func describe(ctx context.Context, sql *pgx.Conn, snapshot string, t *table.Table, where string, most int) (table.RowSet, error) {
	may, err := t.MayRead(ctx, sql)
	if err != nil {
		return table.RowSet{}, err
	}
	tx, err := beginRead(ctx, sql, snapshot, describeFor)
	if err != nil {
		return table.RowSet{}, err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	all, err := table.OldRows(ctx, tx)
	if err != nil || !may {
		return all, err
	}
	rows, err := t.ReadRowSet(ctx, tx, where, most)
	if table.TimedOut(err) {
		return all, nil
	}
	return rows, err
}

// beginRead opens a transaction whose statements end after a time, and hardly wait for locks.
func beginRead(ctx context.Context, sql *pgx.Conn, snapshot string, limit time.Duration) (tx pgx.Tx, err error) {
	if snapshot == "" {
		tx, err = table.Look(ctx, sql)
	} else {
		tx, err = table.Snapshot(ctx, sql, snapshot)
	}
	if err != nil {
		return nil, err
	}
	const limits = "SELECT set_config('statement_timeout', $1, true), set_config('lock_timeout', '1s', true), set_config('jit', 'off', true)"
	if _, err := tx.Exec(ctx, limits, fmt.Sprint(limit.Milliseconds())); err != nil {
		_ = tx.Rollback(context.WithoutCancel(ctx))
		return nil, err
	}
	return tx, nil
}

// Infer derives the boundary of an outbox from what releases without boundaries have recorded. proven is false unless the records show that
// the first start has copied or skipped its pending rows, and which rows were not pending then.
func Infer(ctx context.Context, src *source.Source, conn *publish.Conn, sql *pgx.Conn, cp *publish.Checkpoint, o *source.Outbox, t *table.Table) (b table.Boundary, proven bool, err error) {
	if b, err = t.NewBoundary(ctx, sql); err != nil || !cp.AcceptedAt.IsZero() || len(t.Only) > 0 {
		return b, false, err
	}
	attached, err := t.Attachments(ctx, sql)
	if err != nil || table.IgnoresAttach(sql) && slices.ContainsFunc(attached, func(a table.Attachment) bool { return !a.Fresh }) {
		return b, false, err
	}
	b.Parts = listParts(attached, true)
	// A publication that was created with this table alone cannot have served a first start without it.
	query := `SELECT p.xmin::text::bigint, ` + table.NextXID + `, EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = $2 AND xmin = p.xmin)
		AND NOT EXISTS (SELECT FROM (` + pgcatalog.Streamed("p") + `) AS sent WHERE id <> $2) AND NOT p.puballtables FROM pg_publication p WHERE pubname = $1`
	var created, next uint64
	var alone bool
	if err := sql.QueryRow(ctx, query, src.Slot.Publication, b.Of.Table).Scan(&created, &next, &alone); err != nil {
		return b, false, fmt.Errorf("read publication %s: %w", src.Slot.Publication, err)
	}
	if !alone && src.Config.Slot.Snapshot != "skip" {
		return b, false, nil
	}
	if !t.Withholds() {
		return b, true, nil
	}
	takeover, err := src.Takeover(ctx, conn, o)
	if err != nil {
		return b, false, err
	}
	b.Withheld, proven = t.WithheldAt(takeover, next-uint64(uint32(next-created)))
	return b, proven, nil
}

// Doubt records that the rows that an outbox has now may not all be published. It is for incidents after which no transaction id shows
// which rows the slot has sent.
func Doubt(ctx context.Context, src *source.Source, conn *publish.Conn, sql *pgx.Conn, o *source.Outbox) error {
	t, err := o.Fitting(ctx, sql)
	if t == nil {
		return err
	}
	rows, err := describe(ctx, sql, "", t, t.Unfinished(), source.MostIDs(conn))
	if err != nil {
		return fmt.Errorf("record the rows of %s: %w", o.Table.Name, err)
	}
	return src.ChangeBoundary(ctx, conn, o, func(b table.Boundary) table.Boundary {
		if b.Of != (table.Identity{}) { // otherwise the next start records them
			b.Unknown = rows
			b.Withheld.XID = min(b.Withheld.XID, 1) // after a restore, lower transaction ids are used again
		}
		return b
	})
}
