package poller

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// errUpdated means that events of a batch were changed while it was published. The next batch reads them again, and compares them with
// the stream.
var errUpdated = fmt.Errorf("rows were changed while they were published: %w", errorpolicy.ErrOutboxChanged)

// finish marks or deletes the rows that are stored or discarded, and returns their number. That includes rows which the application has deleted
// meanwhile. It does not commit.
func (w *worker) finish(ctx context.Context, b *batch) (int, error) {
	rows := slices.DeleteFunc(slices.Clone(b.rows), func(r *row) bool { return !r.finished })
	if len(rows) == 0 {
		return 0, nil
	}
	done, err := w.finishRows(ctx, b.table, b.sql.Finish(), finishArgs(rows)...)
	if err == nil && done != len(rows) {
		err = w.finishUpdated(ctx, b)
	}
	return len(rows), err
}

// finishArgs returns the arguments of the statement Finish: the relations, ctids and xmins of the rows, as three array literals. It
// builds the text itself, because pgx would allocate for each element. rows must not be empty.
func finishArgs(rows []*row) []any {
	text := make([]byte, 0, 24*len(rows))
	array := func(element func(*row) []byte) string {
		text = text[:0]
		for _, r := range rows {
			text = append(element(r), ',')
		}
		return "{" + string(text[:len(text)-1]) + "}"
	}
	return []any{
		array(func(r *row) []byte { return strconv.AppendInt(text, r.relation, 10) }),
		array(func(r *row) []byte { return append(append(append(text, '"'), r.ctid...), '"') }),
		array(func(r *row) []byte { return strconv.AppendInt(text, r.xmin, 10) }),
	}
}

// finishUpdated marks or deletes the published rows that the statement Finish has missed, and must run after it. Finish finds rows by their
// ctid, which changes with each UPDATE. So finishUpdated reads the rows again by id, and compares them with what was published:
//
//   - A row with the same event is finished. For example, a framework has only counted an attempt in it.
//   - A row whose event was changed stays unpublished, and the error is errUpdated. A mark would lose the new event.
//   - The same holds for a new row that has taken the id of a published one.
//   - A row with the same event that stays pending is a refused mark. A trigger or a rule has skipped it without an error.
func (w *worker) finishUpdated(ctx context.Context, b *batch) error {
	left, err := b.readUnfinished(ctx)
	if err != nil {
		return err
	}
	if len(left.ids) > 0 {
		if _, err := w.db.Exec(ctx, prepareFinish); err != nil { // set a new savepoint, so that a lock timeout does not undo the marks so far
			return err
		}
		done, err := w.finishRows(ctx, b.table, b.sql.FinishListed(), b.parts(), left.ids, left.versions)
		if err != nil {
			return err
		}
		if done < len(left.ids) {
			if left, err = b.readUnfinished(ctx); err != nil {
				return err
			}
			if len(left.ids) > 0 {
				return b.skippedMark()
			}
		}
	}
	if left.changed {
		return errUpdated
	}
	return nil
}

// unfinished describes the published rows of a batch that are still pending in their table.
type unfinished struct {
	// ids and versions are those of the rows that hold the event that was published.
	ids, versions []int64
	// changed is set if a row holds another event.
	changed bool
}

// readUnfinished reads the published rows of a batch again by id, and compares those that are pending with what was published.
func (b *batch) readUnfinished(ctx context.Context) (left unfinished, err error) {
	published := map[int64]*row{}
	for _, r := range b.rows {
		if r.finished {
			published[r.id] = r
		}
	}
	err = b.query(ctx, b.sql.Listed(true), []any{b.parts(), slices.Collect(maps.Keys(published))}, func(r *row) bool {
		if was := published[r.id]; was != nil && was.rowIdentity == r.rowIdentity && was.digest == b.digestOf(r) {
			left.ids, left.versions = append(left.ids, r.id), append(left.versions, r.version)
		} else if was != nil {
			left.changed = true
		}
		return true
	})
	return left, err
}

// parts returns the partitions of which the batch has read rows.
func (b *batch) parts() []int32 { return slices.Collect(maps.Keys(b.read)) }

// skippedMark returns the error for rows that stay pending although the statement that finishes them has succeeded.
func (t *table) skippedMark() error {
	verb := polled.Finishes(t.described.Marks)
	return refusedMark(fmt.Errorf("%s published rows: a trigger or a rule leaves them pending", verb),
		"change the triggers and rules of "+t.Table.Name+", so that they let the bridge "+verb+" rows")
}

// digestOf returns a hash of a row's event: its key, aggregate, type, version and payload. Two equal hashes show that an UPDATE has not
// changed the event, even if it has changed other columns.
func (t *table) digestOf(r *row) (digest uint64) {
	ev := &r.Event
	for _, part := range [...][]byte{ev.Key, ev.AggregateType, ev.AggregateID, ev.EventType, ev.Version, ev.Payload} {
		digest = 31*digest + maphash.Bytes(t.seed, part)
	}
	return digest
}
