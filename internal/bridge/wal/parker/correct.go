package parker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// An operator may correct a parked row of an outbox with UPDATE. The receiver ignores that, so a retry takes up to two turns:
//
//   - It tries the parked values, which are those that the application has committed.
//   - If they cannot be published, and a command has asked for the retry, it reads the row from its table.
//
// The corrected values are not written to the bucket. After a crash, the next session recognizes their message by the row's key and
// position, which stay the same.

const (
	// correctTimeout bounds the reading of one row, whose table may be locked. It is below fetchTimeout, so that only this row fails.
	correctTimeout = 20 * time.Second
	// slotTimeout is how long corrected rows wait for the slot, and slotEvery how often they look: see awaitSlot.
	slotTimeout = 10 * time.Second
	slotEvery   = 5 * time.Millisecond
)

var (
	errReadIsSlow   = errors.New("reading it from its table takes too long: end the lock on that table or index its id, and retry the row")
	errSlotIsBehind = errors.New("the bridge has not read the slot up to the present yet: retry the row when tidegate status shows no backlog")
)

// needsCorrection reports whether a row is to be read from its outbox, because r, which has its parked values, cannot be published. An
// outbox that does not fit the configuration, or lacks its feature table, is no fault of these values.
func (p *parkedRow) needsCorrection(r *inflight.Row) bool {
	isOwnFault := r.Unpublishable != nil && !errorpolicy.IsSchema(r.Unpublishable) && !instance.LacksFeature(r.Unpublishable)
	isFirstTurn := p.fault == nil && !p.corrected
	return isOwnFault && isFirstTurn && r.Outbox.Changes == nil && p.isCommanded()
}

// correct replaces item.row by the row that its outbox has now, if the parked values have failed in this retry. If there is no such row,
// item.row becomes Unpublishable, with both reasons. A row that was parked without values comes from its table already, and only gets the
// same checks. The error is one of NATS. correct runs outside the loop.
func (f fetcher) correct(ctx context.Context, reader *bucket.Reader, item *fetched) error {
	hasNoValues := item.kept.Content.Columns == nil
	isDue := item.fault != nil || (hasNoValues && item.commanded)
	if !isDue || item.row == nil || item.row.Outbox.Changes != nil {
		return nil
	}
	reused, err := item.kept.IsReused(ctx, f.res.Conn)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}

	var why error = bucket.ErrReused
	if !reused {
		why = f.readCorrected(ctx, reader, item)
	}
	item.refuse(why)
	return nil
}

// refuse makes the row Unpublishable, because its table has no values that may be published. The reason begins with the fault of the
// parked values. If why is nil, refuse does nothing.
func (f *fetched) refuse(why error) {
	switch {
	case why != nil && f.fault != nil:
		f.row.Unpublishable = fmt.Errorf("%w; no correction: %s", f.fault, why.Error())
	case why != nil:
		f.row.Unpublishable = why
	}
}

// readCorrected reads item.row from its outbox, unless it comes from there, and sets item.correctedAt.
func (f fetcher) readCorrected(ctx context.Context, reader *bucket.Reader, item *fetched) (err error) {
	ctx, cancel := context.WithTimeout(ctx, correctTimeout)
	defer cancel()
	if item.kept.Content.Columns != nil {
		corrected, err := reader.Corrected(ctx, item.kept.Row, item.row)
		if err != nil && ctx.Err() != nil {
			return errReadIsSlow
		}
		if err != nil {
			return err
		}
		f.res.Pool.Put(item.row)
		item.row = corrected
	}
	item.correctedAt, err = flushedEnd(ctx, &reader.SQL)
	return err
}

// awaitSlot waits until the slot has sent every insert that the corrected rows of a batch may stem from, but at most slotTimeout. It runs
// outside the loop.
func (p *Parker) awaitSlot(ctx context.Context, batch []*fetched) {
	var upto decoder.LSN
	for _, item := range batch {
		upto = max(upto, item.correctedAt)
	}
	ctx, cancel := context.WithTimeout(ctx, slotTimeout)
	defer cancel()
	for !p.session.HasDispatched(upto) && !p.session.IsParkingFull() && retry.Sleep(ctx, slotEvery) == nil {
	}
}

// checkCorrected returns why the values that were read from the table may be those of another event, or nil. While there is no room to
// park rows, the slot does not advance before a retry has made some, so the row cannot wait for that.
func (p *Parker) checkCorrected(f *fetched) error {
	switch {
	case f.kept.reused:
		return bucket.ErrReused
	case !p.session.HasDispatched(f.correctedAt) && !p.session.IsParkingFull():
		return errSlotIsBehind
	}
	return nil
}

// rowKey identifies a row in its table.
type rowKey struct{ table, key string }

func (p *parkedRow) rowKey() rowKey { return rowKey{p.Table, p.Key} }

// Arrived records it if r is a later insert with the key of a parked row. The table's row with that key is then published as r, so it is
// no correction. That happens if the application uses an id again, and if an UPDATE moves a row to another partition, which PostgreSQL
// sends as an insert. No checkpoint passes r before the bucket has the record.
func (p *Parker) Arrived(r *inflight.Row, now time.Time) {
	if len(p.byKey) == 0 || r.Outbox == nil || r.Event.Key == nil {
		return
	}
	earlier := p.byKey[rowKey{r.Outbox.Table.Name, string(r.Event.Key)}]
	if earlier == nil || r.Pub.Position.Compare(earlier.Position) <= 0 {
		return
	}
	delete(p.byKey, earlier.rowKey())
	earlier.reused = true
	put := p.session.ReserveBucketWrite([]byte(earlier.Name))
	earlier.FillReused(&put.Pub.Msg, p.res.Conn.PutSubject)
	p.session.Send(put, now)
}

// hasNewAggregate reports whether r, a corrected row whose turn it is, could be published, but belongs to another queue than its own.
func (p *parkedRow) hasNewAggregate(r *inflight.Row) bool {
	isDue := p.corrected && r.Unpublishable == nil && !p.queue.blocked
	return isDue && inflight.HasAggregate(r) && queueKey(r) != p.queue.key
}

// moveCorrected moves a busy row to the queue of its new aggregate, where its retry goes on. So it overtakes no parked row there.
//
// The bucket has the new aggregate before the row, or a row behind it, is published. After a crash, the next session looks for the row's
// message under that aggregate, and does not take a later message of the former one as proof that it was stored.
func (p *Parker) moveCorrected(kept *parkedRow, r *inflight.Row, now time.Time) {
	from, to := kept.queue, p.beginMove(kept, r)
	from.moving++
	kept.Remapped = cmp.Or(kept.Remapped, kept.Revision) // so that the next session still carries out the request
	p.write(kept.stateWrite, kept.Row, now, func(seq uint64, now time.Time) {
		kept.Revision, kept.stateWrite = seq, nil
		from.moving--
		to.releasing = true // otherwise advanceQueue would not refuse the retry of a row behind one that stays parked
		p.finishMove(kept, to, now)
	})
}
