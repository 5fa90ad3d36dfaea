package poller

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// mappingRecord stores in NATS the mapping with which a table is polled (see outboxsql.Polling.Mapping). Partition locks, batch
// records and parked rows are valid only for one mapping. So each batch checks this record while it holds its locks, and a poller
// must hold all locks of the table to replace it.
//
// A poller with another mapping sets Asked, and any poller with the recorded mapping clears it. If Asked stays set, those pollers
// have stopped, and the mapping may be replaced.
type mappingRecord struct {
	// Mapping is "" if there is none yet, or if its replacement is incomplete.
	Mapping string `json:"mapping"`
	Asked   bool   `json:"asked,omitempty"`
	// Mark outlasts a change of Mapping: see checkMarks. It is no part of Mapping, which pollers of earlier releases compare.
	Mark             polled.SeenMark `json:"mark,omitzero"`
	kvrecord.Version `json:"-"`
}

// agreement is what a poller knows about the record of a table.
type agreement struct {
	// agreed is set while the recorded mapping is this poller's. refused is set once it has logged that others keep theirs.
	agreed, refused bool
	checkedAt       time.Time
	// asked is the last revision at which this poller has found Asked set, or has set it.
	asked   uint64
	askedAt time.Time
	// seenMark is the record's Mark, as last read or written.
	seenMark polled.SeenMark
}

// answerWithin, plus twice poll.max_delay, is how long Asked must stay set before the mapping is replaced.
const answerWithin = 3 * time.Second

// agreeEvery is how often a poller with the recorded mapping looks whether Asked is set.
const agreeEvery = answerWithin / 2

func (p *Poller) mappingKey(t *table) kvrecord.Record[mappingRecord] {
	return records.MappingRecord[mappingRecord](p.res.Config.Source.Name, t.Table.Name)
}

// getMapping reads the mapping record, and sets t.agreed to whether it has this poller's mapping. Revision is 0 if there is no record.
func (p *Poller) getMapping(ctx context.Context, t *table) (mappingRecord, error) {
	r, version, err := readKey(ctx, p.res.Conn, p.mappingKey(t))
	r.Version = version
	t.agreed = r.Mapping == t.mapping
	t.seenMark = r.Mark
	return r, err
}

// putMapping writes r if the key is still at r.Version, and updates that and t.agreed. After publish.ErrChanged, t.agreed stays as it was.
func (p *Poller) putMapping(ctx context.Context, t *table, r *mappingRecord) (err error) {
	r.Version, err = p.mappingKey(t).Write(ctx, p.res.Conn, *r, r.Version)
	if errors.Is(err, publish.ErrChanged) {
		return err
	}
	t.agreed = err == nil && r.Mapping == t.mapping
	return errorpolicy.FromNATS(err)
}

// agree sets t.agreed to whether the recorded mapping is this poller's, and takes the next step of the exchange that mappingRecord
// describes. The instance stays ready while it waits. Otherwise a rolling restart would never stop the instances with the old
// mapping.
func (p *Poller) agree(ctx context.Context, t *table) error {
	if t.agreed && time.Since(t.checkedAt) < agreeEvery {
		return nil
	}
	t.checkedAt = time.Now()
	r, err := p.getMapping(ctx, t)
	if err != nil {
		return err
	}

	othersHaveAnswered := t.asked != 0 && t.asked != r.Revision && r.Mapping != ""
	newlyRefused := othersHaveAnswered && !t.agreed && !t.refused
	if p.first && newlyRefused {
		t.refused = true
		p.res.Log.Error("outbox not polled: another instance polls it with a different mapping", "table", t.Table.Name, "theirs", r.Mapping, "ours", t.mapping,
			"hint", "stop the other instances, or give this one their configuration")
	}

	switch {
	case t.agreed && !r.Asked:
		// Nobody wants another mapping.
	case t.agreed, r.Revision == 0 && t.hasOriginalMapping():
		// This clears Asked, or writes a first record for which nothing has to be adapted.
		err = p.putMapping(ctx, t, &mappingRecord{Mapping: t.mapping, Mark: r.Mark, Version: r.Version})
	case !p.first:
		// Only the first poller of an instance asks for a mapping, or replaces one.
	case r.Mapping == "", t.isUnanswered(r.Revision, answerWithin+2*p.res.Config.Poll.MaxDelay):
		err = p.replaceMapping(ctx, t, r.Version)
	case r.Revision != t.asked:
		if !r.Asked {
			r.Asked = true
			err = p.putMapping(ctx, t, &r)
		}
		t.asked, t.askedAt = r.Revision, time.Now()
	}

	why := ""
	if t.agreed {
		t.asked, t.refused = 0, false
	} else if r.Mapping != "" {
		why = "this instance does not publish " + t.Table.Name + " until those with a different mapping have stopped"
	}
	if p.first {
		p.res.Health.Degrade(health.ProblemMapping+" of "+t.Table.Name, why)
	}
	if errors.Is(err, publish.ErrChanged) { // the next call reads it again
		return nil
	}
	return err
}

// hasOriginalMapping reports whether the table is polled as by a release that wrote no mapping record. Such a release may be running.
func (t *table) hasOriginalMapping() bool { return !t.sql.ByID && len(t.Table.Fields) == 0 }

// isUnanswered reports whether Asked has stayed set for longer than timeout. revision is that of the record at the last check.
func (a *agreement) isUnanswered(revision uint64, timeout time.Duration) bool {
	return revision == a.asked && a.checkedAt.Sub(a.askedAt) > timeout
}

// replaceMapping adapts parked rows and batch records to the poller's mapping, and records that mapping. It does nothing while any
// batch of the table is running. If it is interrupted, the next poller repeats it with its own mapping. over is the version that getMapping has just read.
func (p *Poller) replaceMapping(ctx context.Context, t *table, over kvrecord.Version) (err error) {
	if err := p.begin(ctx); err != nil {
		return err
	}
	if locked, err := p.lockTable(ctx, t); !locked {
		return err
	}
	defer func() {
		if _, failed := p.sql.Exec(ctx, "rollback"); err == nil {
			err = failed
		}
	}()

	if parts, err := p.lockAll(ctx, t); err != nil || len(parts) < partitions {
		return err
	}
	r := mappingRecord{Mark: t.seenMark, Version: over}
	if err := p.putMapping(ctx, t, &r); err != nil {
		return err
	}
	if err := p.remapParked(ctx, t); err != nil {
		return fmt.Errorf("adapt parked rows: %w", err)
	}
	if err := p.remapRecords(ctx, t); err != nil {
		return fmt.Errorf("adapt notes: %w", err)
	}

	r.Mapping = t.mapping
	if over.Revision != 0 {
		p.res.Log.Info("mapping changed", "table", t.Table.Name, "mapping", t.mapping)
	}
	return p.putMapping(ctx, t, &r)
}

// remapParked makes the parked rows of a table block the aggregates that they have now. The caller holds the locks of all partitions. An entry
// whose row is no longer unpublished stays as it is.
func (p *Poller) remapParked(ctx context.Context, t *table) error {
	if _, err := p.readParked(ctx); err != nil {
		return err
	}
	entries := slices.DeleteFunc(slices.Collect(maps.Values(p.parked.rows)), func(e *parking.Row) bool {
		return e.Table != t.Table.Name || !e.State.Unresolved()
	})
	found, err := p.locate(ctx, t, entries)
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
	_, err = p.readParked(ctx)
	return err
}

// remapRecords moves the rows of interrupted batches to the batch records of the partitions that they have now. The caller holds the locks of all
// partitions.
func (p *Poller) remapRecords(ctx context.Context, t *table) error {
	records, err := p.readRecords(ctx, t, everyPartition())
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
	err = p.readListed(ctx, t, everyPartition(), slices.Collect(maps.Keys(sentAfter)), func(r *row) bool {
		r.Row = nil // Its values are not needed, and may be large.
		due = append(due, r)
		return true
	})
	if err != nil {
		return err
	}

	var moved [partitions]batchRecord
	for _, r := range slices.Backward(due) { // backward, so that no stored row counts as proof of an earlier one: see classifyOvertaken
		n, after := &moved[r.part], sentAfter[int64(uint32(r.id))]
		if n.Interrupted == nil {
			n.Interrupted = &span{After: after, Last: r.orderValue}
		}
		n.Interrupted.After = min(n.Interrupted.After, after)
		n.Interrupted.First = r.orderValue
		n.Seen = binary.BigEndian.AppendUint32(n.Seen, uint32(r.id))
		n.Open = append(n.Open, pack([]int64{r.id})...)
	}

	// 3. Add them to the records of those partitions. The old records still list them, in case this is interrupted.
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
	if err := p.putRecords(ctx, t, records); err != nil {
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
	return p.putRecords(ctx, t, records)
}
