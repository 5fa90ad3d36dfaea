package poller

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"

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
	if err == nil && done.RowsAffected() != int64(len(rows)) {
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
func (w *worker) finishUpdated(ctx context.Context, b *batch) error {
	published := map[int64]*row{}
	for _, r := range b.rows {
		if r.finished {
			published[r.id] = r
		}
	}
	var ids, versions []int64
	parts, changed := slices.Collect(maps.Keys(b.read)), false
	err := b.query(ctx, b.sql.Listed(true), []any{parts, slices.Collect(maps.Keys(published))}, func(r *row) bool {
		if was := published[r.id]; was != nil && was.rowIdentity == r.rowIdentity && was.digest == b.digestOf(r) {
			ids, versions = append(ids, r.id), append(versions, r.version)
		} else if was != nil {
			changed = true
		}
		return true
	})
	if err != nil {
		return err
	}
	if _, err := w.db.Exec(ctx, prepareFinish); err != nil { // set a new savepoint, so that a lock timeout does not undo the marks so far
		return err
	}
	done, err := w.finishRows(ctx, b.table, b.sql.FinishListed(), parts, ids, versions)
	if err == nil && (changed || done.RowsAffected() < int64(len(ids))) {
		return errUpdated
	}
	return err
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
