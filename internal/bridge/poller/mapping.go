package poller

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// mappingRecord stores in NATS the mapping with which a table is polled (see outboxsql.Polling.Mapping). The mapping decides how rows are
// ordered, and to which partition each belongs. Two pollers with different mappings could lock different partitions for one row, and both
// publish it. Batch records and parked rows are valid only for one mapping too. So each batch checks this record while it holds its
// locks, and a poller must hold all locks of the table to replace it.
//
// A poller with another mapping sets Asked, and any poller with the recorded mapping clears it. If Asked stays set, those pollers
// have stopped, and the mapping may be replaced. In a rolling restart, the new instances therefore wait until the last old one has ended.
type mappingRecord struct {
	// Mapping is "" if none was recorded yet, and while replaceMapping is at work or was interrupted. No instance publishes the table
	// then.
	Mapping string `json:"mapping"`
	Asked   bool   `json:"asked,omitempty"`
	// Mark identifies the column that marks rows: see checkMarks. It is kept when Mapping changes. It is a field of its own, because stored
	// records are compared by Mapping, and a longer text would count as another mapping.
	Mark polled.SeenMark `json:"mark,omitzero"`
	// Features identifies the feature table: see followFeatureTable. It is kept when Mapping changes.
	Features seenFeatures `json:"features,omitzero"`
	// Undone describes the events whose rows PostgreSQL has lost. It is kept when Mapping changes.
	Undone           undoneRecord `json:"undone,omitzero"`
	kvrecord.Version `json:"-"`
}

// agreement is what a worker knows about the mapping record of a table. It is part of the table, which sets its fields.
type agreement struct {
	// agreed is set while the recorded mapping is this worker's. Only then may it publish the table.
	// refused is set once it has logged that other instances still use another mapping.
	agreed, refused bool
	checkedAt       time.Time
	// asked is the revision of the record when this worker last set Asked, or found it set. askedAt is that time. If the revision stays,
	// no instance has answered.
	asked   uint64
	askedAt time.Time
	// seenMark is what the mapping record says about the column of the mark, as this worker has last read or written it. checkMarks
	// compares it with the table, to notice that a migration has replaced the column.
	seenMark polled.SeenMark
	// seenFeatures is the same for the feature table. featuresAt is when followFeatureTable last looked at that.
	seenFeatures seenFeatures
	featuresAt   time.Time
	// seenUndone is what the record said about undone events when this worker last read it.
	seenUndone undoneRecord
}

// answerWithin, plus twice poll.max_delay, is how long instances with the recorded mapping have to clear Asked. After that they count
// as stopped, and the mapping is replaced.
const answerWithin = 3 * time.Second

// agreeEvery is how often a poller with the recorded mapping looks whether another instance has set Asked. It must clear that within
// answerWithin, or it would count as stopped.
const agreeEvery = answerWithin / 2

func (t *table) mappingKey() kvrecord.Record[mappingRecord] {
	return mappingKeyOf(t.res.Source, t.Outbox)
}

func mappingKeyOf(src *source.Source, o *source.Outbox) kvrecord.Record[mappingRecord] {
	return records.MappingRecord[mappingRecord](src.Config.Source.Name, o.Table.Name)
}

// getMapping reads the mapping record, and sets t.agreed to whether it has this worker's mapping. Revision is 0 if there is no record.
func (t *table) getMapping(ctx context.Context) (mappingRecord, error) {
	r, version, err := readKey(ctx, t.res.Conn, t.mappingKey())
	r.Version = version
	t.agreed = r.Mapping == t.mapping
	t.seenMark, t.seenFeatures, t.seenUndone = r.Mark, r.Features, r.Undone
	if err == nil {
		t.showUndone()
	}
	return r, err
}

// confirmMapping is getMapping for a batch. That is a check of the mapping too, so agree can skip its next read.
func (t *table) confirmMapping(ctx context.Context) error {
	recorded, err := t.getMapping(ctx)
	if err == nil && t.agreed && !recorded.Asked {
		t.checkedAt = time.Now()
	}
	return err
}

// putMapping writes the mapping record r, provided that the stored one is still at r.Version. It then updates r.Version, and sets
// t.agreed to whether r has this worker's mapping. If another instance has written first, the error is publish.ErrChanged, and
// t.agreed stays as it was.
func (t *table) putMapping(ctx context.Context, r *mappingRecord) (err error) {
	r.Version, err = t.mappingKey().Write(ctx, slotlock.None, t.res.Conn, *r, r.Version)
	if errors.Is(err, publish.ErrChanged) {
		return err
	}
	t.agreed = err == nil && r.Mapping == t.mapping
	return errorpolicy.FromNATS(err)
}

// followMapping finds out whether this worker's mapping is the recorded one, and answers an instance that asks for another: see agree. If
// another mapping is recorded, the worker does not publish the table. Unlike checkMapping, it never asks for a change, so any worker may
// call it.
func (t *table) followMapping(ctx context.Context) error {
	return t.unlessPaused(func() error { return t.agree(ctx) })
}

// checkMapping checks whether the recorded mapping of a table is this instance's, and otherwise asks for a change: see negotiate. The
// first time that the mapping is agreed, it also records in NATS how the outbox's message ids are formed.
func (c *chores) checkMapping(ctx context.Context, t *table, ids idsReader) error {
	return t.unlessPaused(func() error {
		if err := t.negotiate(ctx, c.replaceMapping); err != nil {
			return err
		}
		if err := t.followFeatureTable(ctx); err != nil || !t.agreed || t.as.Table != "" {
			return err
		}

		// The mapping is agreed, so no instance with another id column still publishes. Only now may the id record be changed to this one's.
		all, err := ids()
		if err != nil {
			return err
		}
		if err := c.db.setPolling(ctx, false); err != nil {
			return err
		}
		as, err := c.res.Records().Under(slotlock.None).RecordIDs(ctx, c.db.Conn, all, t.Outbox, t.described)
		if err == nil {
			t.amendOpening(func(o *opening) { o.as = as })
		}
		return err
	})
}

// idsReader returns the id records of all outboxes. Such a record in NATS says from which columns an outbox's message ids are formed.
type idsReader func() (records.IDs, error)

// idsOnce returns an idsReader that reads the id records from NATS at its first call, and returns the same result afterwards. It
// serves one pass over the outboxes, which then costs at most one read.
func (c *chores) idsOnce(ctx context.Context) idsReader {
	return sync.OnceValues(func() (records.IDs, error) { return c.res.Records().ReadIDs(ctx) })
}

// unlessPaused calls check, which checks the mapping of a table. It does not if a record of the table in the bucket is known to be
// damaged. In that case, and if check fails, it sets t.paused, and no batch of the table begins.
func (t *table) unlessPaused(check func() error) error {
	if t.paused = t.res.WaitsForRecord(t.Table.Name); t.paused {
		return nil
	}
	if err := check(); err != nil {
		t.paused = true
		return fmt.Errorf("check the mapping of %s: %w", t.Table.Name, err)
	}
	return nil
}

// agree updates t.agreed from the mapping record, every agreeEvery or while the mapping is not agreed. If an instance has asked for
// another mapping, it answers by clearing Asked. It saves the read if another worker has just made one. A stale result does no harm,
// because each batch reads the record again under its locks.
func (t *table) agree(ctx context.Context) error {
	if at := t.adopted.agreedAt.Load(); at != nil && at.After(t.checkedAt) {
		t.agreed, t.checkedAt = true, *at
	}
	if !t.isAgreementDue() {
		return nil
	}
	_, _, err := t.defendMapping(ctx)
	return unlessChanged(err)
}

func (a *agreement) isAgreementDue() bool { return !a.agreed || time.Since(a.checkedAt) >= agreeEvery }

// defendMapping reads the mapping record of a table. If that has this worker's mapping, it clears Asked, which shows other instances that the
// mapping is still in use. If there is no record and hasOriginalMapping holds, it writes the first one. In all other cases
// it sets differs: the worker may not publish the table until the record is replaced.
func (t *table) defendMapping(ctx context.Context) (r mappingRecord, differs bool, err error) {
	t.checkedAt = time.Now()
	r, err = t.getMapping(ctx)
	switch {
	case err != nil:
		return r, false, err
	case t.agreed && !r.Asked:
		t.adopted.agreedAt.Store(new(t.checkedAt))
		return r, false, nil
	case t.agreed, r.Revision == 0 && t.hasOriginalMapping():
		return r, false, t.putMapping(ctx, &mappingRecord{Mapping: t.mapping, Mark: r.Mark, Features: r.Features, Undone: r.Undone, Version: r.Version})
	}
	return r, true, nil
}

// negotiate does what agree does. If the recorded mapping is another one, it also asks for a change, or makes it (see mappingRecord).
// The instance reports that it waits, but stays ready. Otherwise a rolling restart would never stop the instances with the old mapping.
func (t *table) negotiate(ctx context.Context, replace replaceFunc) error {
	if !t.isAgreementDue() {
		return nil
	}
	r, differs, err := t.defendMapping(ctx)
	if differs {
		err = t.askForMapping(ctx, r, replace)
	}
	if unlessChanged(err) != nil {
		return err
	}

	why := ""
	if t.agreed {
		t.asked, t.refused = 0, false
	} else if r.Mapping != "" {
		why = "this instance does not publish " + t.Table.Name + " until those with a different mapping have stopped"
	}
	t.res.Health.Degrade(health.ProblemMapping+" of "+t.Table.Name, why)
	return nil
}

// replaceFunc is chores.replaceMapping.
type replaceFunc func(ctx context.Context, t *table, over kvrecord.Version) error

// askForMapping takes the next step towards replacing another mapping by this instance's. r is the table's mapping record. The first
// step sets Asked. If no instance clears that in time, or if r has no mapping, it replaces the mapping. If an instance does clear it,
// it logs that once, and asks again.
func (t *table) askForMapping(ctx context.Context, r mappingRecord, replace replaceFunc) (err error) {
	othersHaveAnswered := t.asked != 0 && t.asked != r.Revision && r.Mapping != ""
	if othersHaveAnswered && !t.refused {
		t.refused = true
		t.res.Log.Error("outbox not polled: another instance polls it with a different mapping", "table", t.Table.Name, "theirs", r.Mapping, "ours", t.mapping,
			"hint", "stop the other instances, or give this one their configuration")
	}

	switch {
	case r.Mapping == "", t.isUnanswered(r.Revision, answerWithin+2*t.res.Config.Poll.MaxDelay):
		err = replace(ctx, t, r.Version)
	case r.Revision != t.asked:
		if !r.Asked {
			r.Asked = true
			err = t.putMapping(ctx, &r)
		}
		t.asked, t.askedAt = r.Revision, time.Now()
	}
	return err
}

// unlessChanged returns err, unless that only says that another instance has written a record or an entry first.
func unlessChanged(err error) error {
	if errors.Is(err, publish.ErrChanged) {
		return nil
	}
	return err
}

// hasOriginalMapping reports whether the table is read in the same way as by the early releases that wrote no mapping record. Their batch
// records and parked rows then need no change.
func (t *table) hasOriginalMapping() bool { return !t.sql.ByID && len(t.Table.Fields) == 0 }

// isUnanswered reports whether the mapping record has stayed unchanged for longer than timeout since Asked was set. The instances with
// the recorded mapping then count as stopped. revision is that of the record at the last check.
func (a *agreement) isUnanswered(revision uint64, timeout time.Duration) bool {
	return revision == a.asked && a.checkedAt.Sub(a.askedAt) > timeout
}
