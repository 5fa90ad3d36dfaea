package poller

import (
	"cmp"
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// findStored writes the batch records of a batch, and reads which of its rows an interrupted batch has stored. It leaves the result in the rows,
// for skipStored, and decides whether the batch may send atomic batches. It must precede the first message.
func (w *worker) findStored(ctx context.Context, b *batch) error {
	state, err := b.lookUp(ctx)
	if err != nil {
		return err
	}
	write := w.writeRecords
	if b.sql.ByID {
		write = w.writeRecordsByID
	}
	after, err := write(ctx, b, state.Last)
	if err != nil {
		return err
	}

	isRecorded := after != noneSent
	after = min(after, w.unrecordedFrom(b, state.Last))
	w.preparer.SetTail(b.Stream, nil) // the Preparer would skip a row because of its id alone: see claims
	w.allowAtomic(after == noneSent && time.Since(b.refusedAt) > singleFor)
	if after == noneSent {
		return nil
	}
	tail, err := w.readTail(ctx, b, after, state)
	if err != nil {
		return err
	}
	if isRecorded || tail.Count > 0 {
		w.res.Log.Info("read stored messages of an interrupted batch", "stream", b.Stream.Name, "messages", tail.Count, "after", after)
	}
	if !b.replaces() { // else this batch may remove what was found
		b.tail = tail
	}
	for _, r := range b.rows {
		// A missing row that is rejected as a duplicate of a removed message waits for the end of the duplicate window.
		r.Pub.Missing = b.replaces()
		// The server may still store messages of an instance that was killed, so what was looked up holds only for a while.
		if !b.replaces() && !b.isQuiet() {
			r.Pub.SetLookedUp(b.lookedUp)
		}
	}
	return w.classifyOvertaken(ctx, b)
}

// unrecordedFrom returns the stream sequence after which a batch may have stored rows whose record was lost with the bucket, or noneSent. end
// is the stream's last sequence. It concerns only the first batch of a partition, soon after a start that has found messages but no records.
func (w *worker) unrecordedFrom(b *batch, end uint64) uint64 {
	const mostRead = 20_000
	foundEnd := w.streams.byName[b.StreamName].endWithoutRecord(end)
	if foundEnd == 0 || end > foundEnd+mostRead {
		return noneSent
	}

	for part := range b.read {
		if w.batchRecords[w.recordKey(b.table, part)].replaced.At.IsZero() {
			inFlight := uint64(workers * w.res.Config.Poll.Batch)
			return foundEnd - min(foundEnd, inFlight)
		}
	}
	return noneSent
}

// lookUp returns the state of the stream, and records when that was.
func (b *batch) lookUp(ctx context.Context) (publish.State, error) {
	b.lookedUp = time.Now()
	state, err := b.Stream.Info(ctx)
	b.readUpTo = state.Last
	return state, errorpolicy.FromNATS(err)
}

// readTail reads the stream after a sequence, and finds the messages of the batch's rows. It keeps little of the other messages,
// which may be very many, because other pollers publish at the same time.
//
// During a long read, delayed messages of the interrupted batch may still be stored, and their ids may leave the duplicate window.
// So it reads the new end of the stream again, until one pass takes less than a quarter of that window, or no more can arrive.
func (w *worker) readTail(ctx context.Context, b *batch, after uint64, state publish.State) (*publish.Tail, error) {
	source, ids := w.res.Config.Source.Name, make(map[string]bool, len(b.rows))
	for _, r := range b.rows {
		if r.Row != nil { // not freed yet
			ids[string(r.Event.ID)] = true
			b.newest[r.aggregateName()] = nil
		}
	}

	tail := cmp.Or(b.tail, publish.NewTail(b.Stream, source, after, state)) // rows that are sent later need all that was found
	for {
		known, found := tail.Count, claims{}
		for m, err := range b.Stream.Read(ctx, after, b.readUpTo) {
			if err != nil {
				return nil, errorpolicy.FromNATS(err)
			}
			if err := b.timeLimit.extend(ctx, w.confirmLocks); err != nil {
				return nil, err
			}
			claimed, own := m.ID(source)
			if !own || claimed.Table != b.Table.Name {
				continue
			}
			m.Data = nil
			if id := event.KeyID(claimed.Key); ids[id] && claimed.Run == "" {
				found[id] = append(found[id], m)
			}
			typ, id, _ := m.Aggregate()
			if _, wanted := b.newest[aggregateName{typ, id}]; wanted && m.Header.Get(event.HeaderLate) == "" {
				b.newest[aggregateName{typ, id}] = m
			}
		}

		if err := w.matchMessages(ctx, b.table, b.rows, found); err != nil {
			return nil, err
		}
		for _, r := range b.rows {
			for _, m := range [...]*publish.Message{r.departure, r.message} {
				if m != nil && m.Seq > after {
					tail.Add(m)
				}
			}
		}

		if tail.Count > known || b.quietSince.IsZero() {
			b.quietSince = b.lookedUp
		}
		if time.Since(b.lookedUp) < b.Stream.DuplicateWindow/4 || b.isQuiet() {
			return tail, nil
		}
		after = b.readUpTo
		if _, err := b.lookUp(ctx); err != nil {
			return nil, err
		}
	}
}

// isQuiet reports whether all messages of an interrupted batch had arrived at the last look-up.
func (b *batch) isQuiet() bool {
	return b.lookedUp.Sub(b.quietSince) >= max(b.Stream.DuplicateWindow, minQuiet)
}

// lookUpAgain reads the rest of the stream if rows of the batch could not be sent soon after it was read. Rows that it finds are finished, and
// the publisher goes on with the others. No message may be in flight. Requested rows have no batch, so their outcome stays unknown.
func (w *worker) lookUpAgain(ctx context.Context) error {
	if w.batch == nil {
		return errorpolicy.FromNATS(errUnknownOutcome)
	}
	after := w.batch.readUpTo
	state, err := w.batch.lookUp(ctx)
	if err != nil {
		return err
	}
	tail, err := w.readTail(ctx, w.batch, after, state)
	if err != nil {
		return err
	}
	now := time.Now()
	for _, r := range w.publisher.Resolve([]*publish.Tail{tail}, now) {
		w.stored(r, now)
	}
	return nil
}
