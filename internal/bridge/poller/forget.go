package poller

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// forget carries out a command's request to remove discarded rows from the bucket. An entry may go only once its row is marked or deleted
// in the table. Otherwise the next batch would not know that the row was discarded, and would try to publish it.
//
// done means that the request is answered. Otherwise the caller tries again later. Any number of instances may do this, also repeatedly.
func (q *requests) forget(ctx context.Context, r *request) (done bool, err error) {
	answer := parking.Answer{Refused: map[int]string{}, Finished: len(r.Rows), Done: true}
	entries := map[*table][]*parking.Row{}
	for i, ref := range r.Rows {
		entry := q.parked.named(ref.Name)
		if entry == nil || entry.State != parking.Discarded { // it is removed already, or is not discarded, which bucket.Forget refuses
			continue
		}
		if t := q.tableOf(entry); t != nil {
			entries[t] = append(entries[t], entry)
		} else {
			answer.Refused[i] = parking.RefusedUnconfigured(entry.Table)
		}
	}

	reused := map[string]bool{}
	for t, discarded := range entries {
		if finished, err := q.finishDiscarded(ctx, t, discarded, reused); err != nil || !finished {
			return false, q.worker.contain(ctx, t, err)
		}
	}
	for i, ref := range r.Rows {
		if reused[ref.Name] {
			answer.Refused[i] = "an unpublished row has its id; try again when that is published"
		}
	}

	if err := bucket.Forget(ctx, q.res, bucket.Polled(), r.Rows, answer.Refused, q.res.Health.Beat); err != nil {
		return false, errorpolicy.FromNATS(err)
	}
	return true, q.answer(ctx, r, &answer, 0)
}

// finishDiscarded reports whether the rows of all entries are marked or deleted, so that the entries may be removed. In doubt it returns
// false: while the table is set back, has lost its marks, or is polled with another mapping.
//
// Normally a batch finishes a discarded row, but none runs while too many rows are parked. So finishDiscarded finishes such rows itself,
// if it can lock all partitions. It then still returns false, and the next call finds them gone.
//
// If a new row has taken the id of an entry, it leaves that row alone, and adds the entry's name to reused.
func (q *requests) finishDiscarded(ctx context.Context, t *table, entries []*parking.Row, reused map[string]bool) (finished bool, err error) {
	if q.setbacks.has(t) || t.waitsForMarks() {
		return false, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, batchTimeout, errUnknownOutcome)
	defer cancel()
	if err := q.db.begin(ctx); err != nil {
		return false, err
	}
	if locked, err := t.lockTable(ctx); !locked {
		return false, err
	}
	// Mark no row if a migration has lost the table's marks. checkMarks would take one new mark as proof that they are intact, and all old
	// rows would be published again.
	if intact, err := t.checkMarks(ctx); !intact {
		return false, err
	}
	parts, err := t.lockAll(ctx)
	if err != nil {
		return false, err
	}
	if _, err := t.getMapping(ctx); err != nil {
		return false, err
	}

	found, err := t.locate(ctx, entries)
	if err != nil {
		return false, err
	}
	var rows []*row
	for _, entry := range entries {
		switch r := found[entry.Name]; {
		case r == nil:
		case isDiscardOfAnother(entry, r):
			reused[entry.Name] = true
		default:
			rows = append(rows, r)
		}
	}

	if len(rows) > 0 && len(parts) == partitions && t.agreed {
		safe, err := t.checkForeignRows(ctx, rows)
		if !safe {
			return false, err
		}
		if _, err := q.db.Exec(ctx, prepareFinish); err != nil {
			return false, err
		}
		if _, err := q.worker.finishRows(ctx, t, t.sql.Finish(), finishArgs(rows)...); err != nil {
			return false, err
		}
	}
	_, err = q.db.Exec(ctx, "commit")
	return len(rows) == 0 && t.agreed, err
}
