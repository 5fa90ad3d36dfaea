package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// A migration that drops the mark and adds it again makes all rows pending. So the mapping record says which column is the mark, and
// whether that column has marked a row. An outbox stops if the column is a new one, the former one had marked rows, and no row is marked now.
const (
	// searchTimeout limits the search for a marked row, which may read the whole table.
	searchTimeout = "statement_timeout = '10s'"
	// A stopped outbox is searched again after searchEvery, or after searchPause times as long as the last search took, if that is later.
	searchEvery = 2 * time.Second
	searchPause = 10
)

// errMarkReplaced has the table described again. The new column may have another type.
var errMarkReplaced = fmt.Errorf("the column of the mark was replaced: %w", errorpolicy.ErrOutboxChanged)

// markStop describes an outbox that is stopped because the column of its mark was replaced.
type markStop struct {
	hint string
	// until is when the first worker looks at the table again.
	until time.Time
}

// checkMarks reports whether the rows that look pending may be published. If not, it stops the outbox and ends the transaction.
// It follows lockTable, and sends nothing while the mark is the recorded column.
func (w *worker) checkMarks(ctx context.Context, t *table) (intact bool, err error) {
	if t.layout.Mark != t.seenMark.MarkIdentity { // another poller may have recorded the column meanwhile
		if _, err := w.getMapping(ctx, t); err != nil {
			return false, err
		}
	}

	if t.seenMark.MayBeLost(t.layout.Mark) {
		began := time.Now()
		lost, err := w.searchMarks(ctx, t)
		if err != nil {
			return false, fmt.Errorf("search for a marked row: %w", err)
		}
		if lost != nil {
			hint := lost.Hint(kvrecord.DeleteCommand(w.mappingKey(t).Key))
			w.stopForMarks(t, lost.Seen, hint, max(searchEvery, searchPause*time.Since(began)))
			_, err = w.sql.Exec(ctx, "rollback")
			return false, err
		}
	}

	if t.agreed && t.layout.Mark != t.seenMark.MarkIdentity {
		seen := polled.SeenMark{MarkIdentity: t.layout.Mark}
		if t.described.MarkColumn() != "" {
			if seen.HadDone, err = t.described.MayHaveDone(ctx, w.sql); err != nil {
				return false, fmt.Errorf("look for marked rows: %w", err)
			}
		}
		w.recordMark(ctx, t, seen)
	}

	return true, nil
}

// endMarkStop lets an outbox go on whose marks were just found intact. The caller still holds the table's lock.
func (c *chores) endMarkStop(t *table) {
	c.showLostMarks(t, "")
	if t.markStop.Swap(nil) != nil {
		c.res.Log.Info("outbox is polled again", "table", t.Table.Name)
	}
}

// hasRecordedMark reports whether checkMarks has nothing to do, as far as the last lock of the table has shown.
func (t *table) hasRecordedMark() bool {
	return t.layout.Mark == t.seenMark.MarkIdentity && t.markStop.Load() == nil
}

// searchMarks is polled.CheckMarks with a time limit. The transaction keeps its locks and its settings.
func (w *worker) searchMarks(ctx context.Context, t *table) (*polled.LostMarks, error) {
	if err := w.sql.PgConn().Exec(ctx, "SAVEPOINT search; "+outboxsql.SetLocal(searchTimeout)).Close(); err != nil {
		return nil, err
	}
	lost, err := polled.CheckMarks(ctx, w.sql, t.described)
	if outboxsql.TimedOut(err) {
		lost, err = polled.UncheckedMarks(t.described), nil
	}
	if err != nil {
		return nil, err
	}
	return lost, w.sql.PgConn().Exec(ctx, "ROLLBACK TO search; RELEASE search").Close()
}

// stopIfGrantWasDropped is called after the server has denied the table's lock. A privilege on a column is dropped with the
// column. If that explains the denial, it reports that and returns nil. Otherwise it returns an error.
func (w *worker) stopIfGrantWasDropped(ctx context.Context, t *table, denial error) error {
	layout, err := t.described.ReadLayout(ctx, w.sql, "")
	if err != nil || !w.replacesRecordedMark(ctx, t.Outbox, layout.Mark) {
		return denial
	}
	if layout.Mark.Replaces(t.layout.Mark) {
		return errMarkReplaced
	}

	grants, err := privilege.Missing(ctx, w.sql.PgConn(), t.described.ToFinish())
	if err != nil || len(grants) == 0 {
		return denial
	}
	seen := "column " + layout.Mark.Name + " was replaced by a new column of that name, and the role may not " + polled.Finishes(t.described.Marks) + " rows"
	w.stopForMarks(t, seen, privilege.Describe(grants), searchEvery)
	return nil
}

// replacesRecordedMark reports whether mark has replaced the column in the mapping record. It is false if the record cannot be read.
func (w *worker) replacesRecordedMark(ctx context.Context, o *source.Outbox, mark outboxsql.MarkIdentity) bool {
	r, _, err := readKey(ctx, w.res.Conn, w.mappingKey(&table{Outbox: o}))
	return err == nil && mark.Replaces(r.Mark.MarkIdentity)
}

// stopForMarks stops an outbox and reports why. The first worker looks at it again after a pause.
func (w *worker) stopForMarks(t *table, seen, hint string, pause time.Duration) {
	w.showLostMarks(t, "rows of "+t.Table.Name+" are not published: "+seen+"; "+hint)
	if was := t.markStop.Swap(&markStop{hint: hint, until: time.Now().Add(pause)}); was == nil || was.hint != hint {
		w.res.Log.Error("outbox is stopped", "table", t.Table.Name, "reason", seen, "hint", hint)
	}
}

// showLostMarks reports why an outbox is stopped. An empty reason ends the report.
func (w *worker) showLostMarks(t *table, why string) {
	w.res.Health.Degrade(health.ProblemMark+" of "+t.Table.Name, why)
}

// waitsForMarks reports whether the outbox is stopped, and it is too early to look at it again.
func (t *table) waitsForMarks() bool {
	stop := t.markStop.Load()
	return stop != nil && time.Now().Before(stop.until)
}

// recordMarking records that the mark's column has marked rows, unless that is recorded. A batch calls it before it publishes, so that
// no crash leaves marks without the record.
func (w *worker) recordMarking(ctx context.Context, t *table) {
	if t.described.Marks && !t.seenMark.HadDone {
		w.recordMark(ctx, t, polled.SeenMark{MarkIdentity: t.layout.Mark, HadDone: true})
	}
}

// recordMark stores seen in the mapping record. The caller holds the table's lock, so the column is still the mark. A failure stops no
// batch, because a full bucket gets room only through batches. The next batch tries again.
func (w *worker) recordMark(ctx context.Context, t *table, seen polled.SeenMark) {
	err := w.mappingKey(t).Change(ctx, w.res.Conn, func(r mappingRecord) mappingRecord {
		saysMore := r.Mark.MarkIdentity == seen.MarkIdentity && r.Mark.HadDone // another poller has begun to mark rows
		if r.Mapping == t.mapping && !saysMore {
			r.Mark = seen
		}
		return r
	})
	if err != nil {
		w.res.Log.Debug("cannot record the column of the mark", "table", t.Table.Name, "error", err)
		return
	}
	t.seenMark = seen
}
