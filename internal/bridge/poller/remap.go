package poller

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// replaceMapping makes this worker's mapping the recorded one of a table. A mapping says how the table is read, such as
// which columns give the aggregate and the order. over is the version of the record that getMapping has just read.
//
// A new mapping may give a row another aggregate, partition or order value. Parked entries and batch records hold the old
// ones, so they are adapted first. Otherwise a row could overtake a parked one, or be stored twice.
//
// It needs the locks of all partitions, and does nothing while any batch of the table is running. The record names no
// mapping until the last step. So after an interruption no instance publishes, until one has repeated the work with its own
// mapping.
func (c *chores) replaceMapping(ctx context.Context, t *table, over kvrecord.Version) (err error) {
	if err := c.db.begin(ctx); err != nil {
		return err
	}
	if locked, err := t.lockTable(ctx); !locked {
		return err
	}
	defer func() {
		if _, failed := c.db.Exec(ctx, "rollback"); err == nil {
			err = failed
		}
	}()

	if parts, err := t.lockAll(ctx); err != nil || len(parts) < partitions {
		return err
	}
	r := mappingRecord{Mark: t.seenMark, Features: t.seenFeatures, Undone: t.seenUndone, Version: over}
	if err := t.putMapping(ctx, &r); err != nil {
		return err
	}
	if err := c.parked.remap(ctx, t); err != nil {
		return fmt.Errorf("adapt parked rows: %w", err)
	}
	if err := c.records.remap(ctx, t); err != nil {
		return fmt.Errorf("adapt notes: %w", err)
	}

	r.Mapping = t.mapping
	if over.Revision != 0 {
		c.res.Log.Info("mapping changed", "table", t.Table.Name, "mapping", t.mapping)
	}
	return t.putMapping(ctx, &r)
}

// remap updates the entries of a table's parked rows with the aggregate and row identity that the new mapping gives
// them. An entry with the old aggregate would not block the rows behind it. An entry whose row was marked or deleted stays
// as it is. The caller holds the locks of all partitions.
func (p *parkedRows) remap(ctx context.Context, t *table) error {
	if _, err := p.refresh(ctx); err != nil {
		return err
	}
	entries := slices.DeleteFunc(slices.Collect(maps.Values(p.rows)), func(e *parking.Row) bool {
		return e.Table != t.Table.Name || !e.State.Unresolved()
	})
	found, err := t.locate(ctx, entries)
	if err != nil {
		return err
	}

	for _, entry := range entries {
		r := found[entry.Name]
		if r == nil {
			continue
		}
		if r.aggregate == entry.Hash && r.rowIdentity == entry.RowIdentity {
			continue
		}
		p.res.Health.Beat()
		since := cmp.Or(entry.Remapped, entry.Revision)
		remap := func(e *parking.Row) {
			e.Hash = r.aggregate
			e.RowIdentity = r.rowIdentity
			e.Remapped = since
		}
		if err := p.amend(ctx, entry, remap); err != nil {
			return err
		}
	}
	_, err = p.refresh(ctx)
	return err
}

// remap moves the rows that batch records list to the records of the partitions that the new mapping gives them. The
// caller holds the locks of all partitions.
//
// For example, an interrupted batch has stored a row of partition 3, and the new mapping puts that row into partition 8. The
// next batch of partition 8 reads only its own record. Unless that lists the row, the batch does not search the stream, and
// stores the row twice.
func (br *batchRecords) remap(ctx context.Context, t *table) error {
	records, err := br.readRecords(ctx, t, everyPartition())
	if err != nil {
		return err
	}

	// 1. Collect the rows that any record lists. sentAfter maps the four-byte hash of each id to the lowest stream sequence after which
	// its message may be stored.
	sentAfter := map[int64]uint64{}
	for _, n := range records {
		after := n.After
		if n.Interrupted != nil {
			after = min(after, n.Interrupted.After)
		}
		for id := range ranksOf(slices.Concat(n.IDs, n.Seen)) {
			if other, known := sentAfter[int64(id)]; !known || after < other {
				sentAfter[int64(id)] = after
			}
		}
	}

	// 2. Find those that are still due, and group them by their new partitions.
	var due []*row
	err = t.readListed(ctx, br.parked, everyPartition(), slices.Collect(maps.Keys(sentAfter)), func(r *row) bool {
		r.Row = nil // Its values are not needed, and may be large.
		due = append(due, r)
		return true
	})
	if err != nil {
		return err
	}

	var moved [partitions]batchRecord
	// Seen gets the rows in reverse order. The order in which they were sent is not known, so a stored row must not count as proof
	// that an earlier one is stored: see classifyOvertaken.
	for _, r := range slices.Backward(due) {
		n, after := &moved[r.part], sentAfter[int64(uint32(r.id))]
		if n.Interrupted == nil {
			n.Interrupted = &span{After: after, Last: r.orderValue}
		}
		n.Interrupted.After = min(n.Interrupted.After, after)
		n.Interrupted.First = r.orderValue
		n.Seen = binary.BigEndian.AppendUint32(n.Seen, uint32(r.id))
		n.Open = append(n.Open, pack([]int64{r.id})...)
	}

	// 3. Add these rows to the records of their new partitions. The old partitions keep them for now, so no row is unlisted if this is
	// interrupted.
	for part, n := range records {
		if m := moved[part]; m.Interrupted != nil {
			all := *m.Interrupted
			if n.Interrupted != nil {
				all.After = min(all.After, n.Interrupted.After)
			}
			if n.After == 0 && len(n.IDs) == 0 {
				n.After = all.After
			}
			n.Interrupted, n.Seen = &all, slices.Concat(n.Seen, m.Seen)
			records[part] = n
		} else if n.Revision == 0 {
			delete(records, part)
		}
	}
	if err := br.putRecords(ctx, t, records); err != nil {
		return err
	}

	// 4. Write the records again, each with only the rows that its partition has now.
	for part, n := range records {
		m := moved[part]
		m.Stream = n.Stream
		m.span = span{After: n.After, First: lowest, Last: lowest}
		m.Former = n.Former
		m.Recent, m.At = n.Recent, n.At
		records[part] = savedRecord{batchRecord: m, Version: n.Version}
	}
	return br.putRecords(ctx, t, records)
}
