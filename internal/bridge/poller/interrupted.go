package poller

import (
	"cmp"
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// findStored keeps a batch from sending rows that an interrupted batch has stored. It must run before the first message is sent.
//
// It writes the batch records. If the previous ones show an interruption, it searches the stream, and notes in each row what it has
// found. skipStored acts on that. It also decides whether atomic batches are allowed: not after an interruption, nor soon after a
// refusal.
func (s *sender) findStored(ctx context.Context, b *batch) error {
	state, err := b.lookUp(ctx)
	if err != nil {
		return err
	}
	write := s.records.writeRecords
	if b.sql.ByID {
		write = s.records.writeRecordsByID
	}
	after, err := write(ctx, b, state.Last)
	if err != nil {
		return err
	}

	isRecorded := after != noneSent
	after = min(after, s.unrecordedFrom(b, state.Last))
	s.preparer.SetTail(b.Stream, nil) // with a tail, the Preparer would skip a row for its id alone: see claims
	s.allowAtomic(after == noneSent && time.Since(b.refusedAt) > singleFor)
	if after == noneSent {
		return nil
	}
	tail, err := s.readTail(ctx, b, after, state)
	if err != nil {
		return err
	}
	if isRecorded || tail.Count > 0 {
		s.res.Log.Info("read stored messages of an interrupted batch", "stream", b.Stream.Name, "messages", tail.Count, "after", after)
	}
	if !b.replaces() { // a stream with a limit for each subject may lose the found messages to this very batch
		b.tail = tail
	}
	for _, r := range b.rows {
		// A stream with a limit for each subject may have removed the row's message, and still reject its id as a duplicate. With Missing,
		// that answer does not count as stored, and the row waits for the end of the duplicate window.
		r.Pub.Missing = b.replaces()
		// The server may still store delayed messages of an instance that was killed. So "not found" holds only for a while. With the time of
		// the search, the publisher knows when to ask for another: see lookUpAgain.
		if !b.replaces() && !b.isQuiet() {
			r.Pub.SetLookedUp(b.lookedUp)
		}
	}
	return s.classifyOvertaken(ctx, b)
}

// unrecordedFrom covers the case that the bucket was lost, with its batch records, while the stream has kept its messages. A batch may
// have been interrupted just before, and no record shows it. So the first batch of each partition searches the last messages that the
// stream had at the start of the session: as many as the workers of one instance can have sent without marking them.
//
// It returns the stream sequence after which to search. It returns noneSent if the session has begun with a stream record or an empty
// stream, or if the stream has grown by more than mostRead since. end is the stream's last sequence.
func (s *sender) unrecordedFrom(b *batch, end uint64) uint64 {
	const mostRead = 20_000
	foundEnd := s.streams.of(b.StreamName).endWithoutRecord(end)
	if foundEnd == 0 || end > foundEnd+mostRead {
		return noneSent
	}

	for part := range b.read {
		if s.records.last(b.table, part).replaced.At.IsZero() {
			inFlight := uint64(workers * s.res.Config.Poll.Batch)
			return foundEnd - min(foundEnd, inFlight)
		}
	}
	return noneSent
}

// lookUp asks the stream for its last sequence, and stores that in b.readUpTo: the search for stored messages reads up to there. b.lookedUp
// gets the present time, which later shows how old the search is.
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
func (s *sender) readTail(ctx context.Context, b *batch, after uint64, state publish.State) (*publish.Tail, error) {
	source, ids := s.res.Config.Source.Name, make(map[string]bool, len(b.rows))
	for _, r := range b.rows {
		if r.Row != nil { // a row that is freed was sent already
			ids[string(r.Event.ID)] = true
			b.newest[r.aggregateName()] = nil
		}
	}

	tail := cmp.Or(b.tail, publish.NewTail(b.Stream, source, after, state)) // a repeated search adds to what the earlier ones have found
	for {
		known, found := tail.Count, claims{}
		for m, err := range b.Stream.Read(ctx, after, b.readUpTo) {
			if err != nil {
				return nil, errorpolicy.FromNATS(err)
			}
			if err := b.timeLimit.extend(ctx, s.db.confirmLocks); err != nil {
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

		if err := s.matchMessages(ctx, b.table, b.rows, found); err != nil {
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

// isQuiet reports whether no more messages of an interrupted batch are expected. The server may store those of a killed instance with a
// delay. That counts as over once the searches have found no new one for the duplicate window, and at least for minQuiet. A wrong true
// can store a row twice.
func (b *batch) isQuiet() bool {
	return b.lookedUp.Sub(b.quietSince) >= max(b.Stream.DuplicateWindow, minQuiet)
}

// lookUpAgain continues the search for messages of an interrupted batch. The publisher asks for it if the last search is too old to rely
// on: a delayed message may have been stored since, and left the duplicate window. Rows that it finds are finished, and the publisher
// goes on with the others.
//
// No message may be in flight. For rows that a command has requested there is no batch to search for, and the error is errUnknownOutcome.
func (s *sender) lookUpAgain(ctx context.Context) error {
	if s.batch == nil {
		return errorpolicy.FromNATS(errUnknownOutcome)
	}
	after := s.batch.readUpTo
	state, err := s.batch.lookUp(ctx)
	if err != nil {
		return err
	}
	tail, err := s.readTail(ctx, s.batch, after, state)
	if err != nil {
		return err
	}
	now := time.Now()
	for _, r := range s.publisher.Resolve([]*publish.Tail{tail}, now) {
		s.stored(r, now)
	}
	return nil
}
