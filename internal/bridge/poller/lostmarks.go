package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// A migration may drop the column of the mark, such as published_at, and add it again. All rows then look unpublished, and would be sent
// a second time. To notice that, the mapping record identifies the column, and says whether it has ever marked a row. An outbox stops if the
// column is a new one, the former one had marked rows, and the table has rows of which none is marked.
const (
	// searchTimeout limits the search for a marked row, which may read the whole table.
	searchTimeout = "statement_timeout = '10s'"
	// While an outbox is stopped for lost marks, the search for a marked row is repeated after searchEvery. A slow search is repeated less
	// often: after searchPause times as long as it took.
	searchEvery = 2 * time.Second
	searchPause = 10
)

// errMarkReplaced makes the poller read the table's definition again, because the new column may have another type.
var errMarkReplaced = fmt.Errorf("the column of the mark was replaced: %w", errorpolicy.ErrOutboxChanged)

// markStop describes an outbox that is stopped because the column of its mark was replaced.
type markStop struct {
	hint string
	// until is when the first worker next checks whether the outbox may go on.
	until time.Time
}

// checkMarks reports whether the table's marks can be trusted, so that unmarked rows may be published. If the marks were lost with their
// column, it stops the outbox and ends the transaction. A wrong true publishes the whole table again.
//
// The caller has just locked the table, which has read t.layout. While the mark is the recorded column, checkMarks makes no request to
// either server.
func (t *table) checkMarks(ctx context.Context) (intact bool, err error) {
	if t.layout.Mark != t.seenMark.MarkIdentity { // another poller may have recorded the column meanwhile
		if _, err := t.getMapping(ctx); err != nil {
			return false, err
		}
	}

	if t.seenMark.MayBeLost(t.layout.Mark) {
		began := time.Now()
		lost, err := t.searchMarks(ctx)
		if err != nil {
			return false, fmt.Errorf("search for a marked row: %w", err)
		}
		if lost != nil {
			hint := lost.Hint(kvrecord.DeleteCommand(t.mappingKey().Key))
			t.stopForMarks(lost.Seen, hint, max(searchEvery, searchPause*time.Since(began)))
			_, err = t.db.Exec(ctx, "rollback")
			return false, err
		}
	}

	if t.agreed && t.layout.Mark != t.seenMark.MarkIdentity {
		seen := polled.SeenMark{MarkIdentity: t.layout.Mark}
		if t.described.MarkColumn() != "" {
			if seen.HadDone, err = outboxsql.MayHaveDone(ctx, t.db.Conn, t.described); err != nil {
				return false, fmt.Errorf("look for marked rows: %w", err)
			}
		}
		t.recordMark(ctx, seen)
	}

	return true, nil
}

// endMarkStop ends the stop of an outbox and its report, after checkMarks has found the marks intact. The caller still holds the
// table's lock.
func (t *table) endMarkStop() {
	t.showLostMarks("")
	if t.markStop.Swap(nil) != nil {
		t.res.Log.Info("outbox is polled again", "table", t.Table.Name)
	}
}

// hasRecordedMark reports whether the marks need no new check. That is so if the mark was the column that the mapping record names when the
// table was last locked, and the outbox is not stopped for lost marks.
func (t *table) hasRecordedMark() bool {
	return t.layout.Mark == t.seenMark.MarkIdentity && t.markStop.Load() == nil
}

// searchMarks looks for a marked row, and returns nil if the marks are intact: see polled.CheckMarks. If that takes longer than
// searchTimeout, the result says that they could not be checked, which stops the outbox too. It runs under a savepoint, so a timeout
// does not end the transaction or release its locks.
func (t *table) searchMarks(ctx context.Context) (*polled.LostMarks, error) {
	if err := t.db.PgConn().Exec(ctx, "SAVEPOINT search; "+outboxsql.SetLocal(searchTimeout)).Close(); err != nil {
		return nil, err
	}
	lost, err := polled.CheckMarks(ctx, t.db.Conn, t.described)
	if outboxsql.TimedOut(err) {
		lost, err = polled.UncheckedMarks(t.described), nil
	}
	if err != nil {
		return nil, err
	}
	return lost, t.db.PgConn().Exec(ctx, "ROLLBACK TO search; RELEASE search").Close()
}

// stopIfGrantWasDropped handles a "permission denied" for the table's lock, given as denial. A migration that replaces the column of the mark
// also drops the privileges on that column. In that case it stops the outbox, reports the missing grants, and returns nil. If the column was
// replaced since the poller has read the table's definition, it returns errMarkReplaced. In all other cases it returns denial.
func (t *table) stopIfGrantWasDropped(ctx context.Context, denial error) error {
	layout, err := t.described.ReadLayout(ctx, t.db.Conn, "")
	if err != nil || !t.replacesRecordedMark(ctx, layout.Mark) {
		return denial
	}
	if layout.Mark.Replaces(t.layout.Mark) {
		return errMarkReplaced
	}

	grants, err := privilege.Missing(ctx, t.db.PgConn(), t.described.ToFinish())
	if err != nil || len(grants) == 0 {
		return denial
	}
	seen := "column " + layout.Mark.Name + " was replaced by a new column of that name, and the role may not " + polled.Finishes(t.described.Marks) + " rows"
	t.stopForMarks(seen, privilege.Describe(grants), searchEvery)
	return nil
}

// replacesRecordedMark reports whether mark is a new column with the name of the one in the mapping record, as after a migration that
// has dropped and added it. It is false if the record cannot be read.
func (t *table) replacesRecordedMark(ctx context.Context, mark outboxsql.MarkIdentity) bool {
	r, _, err := readKey(ctx, t.res.Conn, t.mappingKey())
	return err == nil && mark.Replaces(r.Mark.MarkIdentity)
}

// stopForMarks stops an outbox because the column of its mark was replaced. It reports what was seen and the hint, and logs them
// unless the hint is that of the last time. The first worker checks the table again after pause.
func (t *table) stopForMarks(seen, hint string, pause time.Duration) {
	t.showLostMarks("rows of " + t.Table.Name + " are not published: " + seen + "; " + hint)
	if was := t.markStop.Swap(&markStop{hint: hint, until: time.Now().Add(pause)}); was == nil || was.hint != hint {
		t.res.Log.Error("outbox is stopped", "table", t.Table.Name, "reason", seen, "hint", hint)
	}
}

// showLostMarks reports to health that an outbox is stopped because the column of its mark was replaced. An empty reason ends the report.
func (t *table) showLostMarks(why string) {
	t.res.Health.Degrade(health.ProblemMark+" of "+t.Table.Name, why)
}

// waitsForMarks reports whether the outbox is stopped because the column of its mark was replaced, and the time for the next check has not
// come.
func (t *table) waitsForMarks() bool {
	stop := t.markStop.Load()
	return stop != nil && time.Now().Before(stop.until)
}

// recordMarking notes in the mapping record that the column of the mark is in use, unless the record says so already. A batch calls it
// before it publishes. In the other order, a crash could leave marks that the record does not know of, and checkMarks would not notice
// their loss.
func (t *table) recordMarking(ctx context.Context) {
	if t.described.Marks && !t.seenMark.HadDone {
		t.recordMark(ctx, polled.SeenMark{MarkIdentity: t.layout.Mark, HadDone: true})
	}
}

// recordMark stores in the mapping record which column is the mark, and whether it has marked rows. The caller holds the table's lock, so
// no migration can replace the column meanwhile.
//
// A failure is only logged, and the next batch tries again. The bucket may be full, and it gets room only if batches go on.
func (t *table) recordMark(ctx context.Context, seen polled.SeenMark) {
	err := t.mappingKey().Change(ctx, slotlock.None, t.res.Conn, func(r mappingRecord) mappingRecord {
		// If another poller has already recorded that this column has marked rows, do not overwrite that. A later loss of the marks would
		// go unnoticed.
		saysMore := r.Mark.MarkIdentity == seen.MarkIdentity && r.Mark.HadDone
		if r.Mapping == t.mapping && !saysMore {
			r.Mark = seen
		}
		return r
	})
	if err != nil {
		t.res.Log.Debug("cannot record the column of the mark", "table", t.Table.Name, "error", err)
		return
	}
	t.seenMark = seen
}
