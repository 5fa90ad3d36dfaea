package poller

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// comparisons limits how many rows matchMessages compares with their stored messages at the same time. Each comparison fetches messages
// from NATS.
const comparisons = 16

// claims holds messages from the stream, grouped by the row id that their message id names. Such a message only claims to be
// that row's. An application can reuse an id for another event, and any NATS client can set a message id. Skipping a row
// because of its id alone could lose an event, so matchMessages compares the content too.
type claims map[string][]*publish.Message

// claimedKey returns the key of the row that a message names in its Nats-Msg-Id. A key is the row's id, often with its created_at: see
// event.AppendKey.
func claimedKey(m *publish.Message) string {
	id, _ := event.ParseMsgID(m.MsgID())
	return id.Key
}

// of returns the messages that may be a row's, judging by their keys. A key consists of the row's id and, for some tables,
// its created_at. If the mapping of created_at has changed, the row may be stored under another key: see
// missing.PublishedAs.MayHaveHad.
func (c claims) of(t *table, r *row) []*publish.Message {
	return slices.DeleteFunc(slices.Clone(c[string(r.Event.ID)]), func(m *publish.Message) bool {
		return !t.as.MayHaveHad(string(r.Event.Key), claimedKey(m))
	})
}

// matchMessages finds out which rows are already stored. For each row that is still to be sent and has messages in found, it
// builds what the row would publish, and compares the two. The results are left in the rows: see compare.
func (s *sender) matchMessages(ctx context.Context, t *table, rows []*row, found claims) error {
	var items []inflight.Item
	for _, r := range rows {
		stillToSend := r.Row != nil && !r.finished && r.Unpublishable == nil
		if stillToSend && len(found.of(t, r)) > 0 {
			// Prepare a copy of the row. The publisher may be using the original. Also, a copy is dropped after its comparison, so
			// the geometries of all rows need not fit into memory at once.
			items = append(items, inflight.Item{Row: &inflight.Row{Event: r.Event, Outbox: r.Outbox, Owner: r}})
		}
	}
	for len(items) > 0 {
		n, _ := instance.ChunkSize(items)
		n, err := s.preparer.Prepare(ctx, items[:n])
		if err != nil {
			return err
		}
		all, ctx := errgroup.WithContext(ctx)
		all.SetLimit(comparisons)
		for _, it := range items[:n] {
			s.budget.Add(-it.Row.Pub.Size)
			r := ownerOf(it.Row)
			r.message = cmp.Or(r.message, earlierRetry(t.described.Binding, s.parked.find(r), found.of(t, r)))
			all.Go(func() error { return r.compare(ctx, s.res.Conn, &it.Row.Pub.Row, found.of(t, r)) })
		}
		if err := all.Wait(); err != nil {
			return errorpolicy.FromNATS(err)
		}
		clear(items[:n])
		items = items[n:]
	}
	return nil
}

// earlierRetry returns the message that an interrupted retry has stored for a parked row, or nil. Its content is not compared, because an
// operator may have corrected the row once more. That needs keys that no other row uses. entry is nil if the row is not parked.
func earlierRetry(b *event.Binding, entry *parking.Row, messages []*publish.Message) *publish.Message {
	if entry == nil || !entry.State.Unresolved() || !b.IdentifiesRows() {
		return nil
	}
	for _, m := range messages {
		if m.At.After(entry.ParkedAt) && !strings.HasSuffix(m.MsgID(), event.LeftMark) {
			return m
		}
	}
	return nil
}

// compare compares a row with stored messages that have its id, and records the result in the row:
//
//   - r.message is set to a message that is the row's event. The row then need not be sent again.
//   - r.departure is set to a message that is the row's departure, which a moved feature sends to the place that it has
//     left.
//   - r.reused is set if a message has other content, or is gone and so cannot be compared.
//
// own holds what the row would publish. It must be a copy, because compare changes its Begun and its message ids.
func (r *row) compare(ctx context.Context, conn *publish.Conn, own *publish.Row, messages []*publish.Message) error {
	for _, m := range messages {
		left := strings.HasSuffix(m.MsgID(), event.LeftMark)
		// Begun selects which of the row's two messages Outgoing returns: the departure if it is false, and the event itself if it is true.
		own.Begun = !left
		lacksDeparture := left && own.First == nil
		if lacksDeparture || len(own.Outgoing().Headers) == 0 {
			continue
		}
		own.Outgoing().SetID(m.MsgID()) // m may have a suffix in its id, because the plain id was taken, and that is no difference
		same, err := own.Stream.VerifyDuplicate(ctx, m.Seq, own)
		if err == nil && !same {
			same, err = isRemapped(ctx, conn, own, m)
		}
		switch {
		case err != nil && !errors.Is(err, publish.ErrForgotten):
			return err
		case !same:
			r.reused = true
		case left:
			r.departure = m
		default:
			r.message = m
		}
	}
	return nil
}

// isRemapped reports whether m is the row's event, published under another configuration. For example, a batch is
// interrupted, and the bridge restarts with a new subject template. The stored message then has the old subject, but sending
// the row again would store it twice.
//
// The id, event type, aggregate and version must be equal. So must the body, unless it depends on a look-up (own.Varies).
// The subject and other headers may differ.
func isRemapped(ctx context.Context, conn *publish.Conn, own *publish.Row, m *publish.Message) (bool, error) {
	for _, h := range own.Outgoing().Headers {
		switch h.Name {
		case event.HeaderID, event.HeaderEventType, event.HeaderAggregateType, event.HeaderAggregateID, event.HeaderVersion:
			if m.Header.Get(h.Name) != h.Value {
				return false, nil
			}
		}
	}
	stored, err := conn.Message(ctx, own.Stream.Name, m.Seq)
	return stored != nil && (own.Varies || bytes.Equal(stored.Data, own.Outgoing().Body)), err
}

// readLater returns unpublished rows that come after this batch, but may be stored already. classifyOvertaken needs them as
// evidence. most is the number of rows to search in each partition.
//
// For example, an interrupted batch has stored rows 1 to 3 of an aggregate, and the stream has kept only the last message.
// This batch is smaller, and has only row 1. readLater reads row 3, because the aggregate's newest message has its id.
func (s *sender) readLater(ctx context.Context, b *batch, most int) (later []*row, err error) {
	found := claims{}
	for _, r := range b.rows {
		if m := b.newest[r.aggregateName()]; m != nil && r.message == nil {
			if id := event.KeyID(claimedKey(m)); !slices.Contains(found[id], m) {
				found[id] = append(found[id], m)
			}
		}
	}
	// If a row of this batch may account for all messages with its id, no later row has to be read for that id. So only the other ids are
	// kept.
	for _, r := range b.rows {
		if id := string(r.Event.ID); len(found.of(b.table, r)) == len(found[id]) {
			delete(found, id)
		}
	}
	if !b.more || len(found) == 0 {
		return nil, nil
	}

	room := s.res.Config.Publish.MaxInFlightBytes / workers
	keep := func(r *row) bool {
		if len(found.of(b.table, r)) > 0 {
			later = append(later, r)
			room -= r.Memory()
		}
		return room > 0
	}
	if parts := slices.Collect(maps.Keys(b.read)); b.sql.ByID {
		var open []int64
		for _, part := range parts {
			open = append(open, unpack(s.records.last(b.table, part).Open)...)
		}
		err = b.readListed(ctx, s.parked, parts, open, keep)
	} else {
		err = b.readRows(ctx, parts, s.parked.blocked(b.table), most*len(parts), keep)
	}
	if err != nil {
		return nil, err
	}
	return later, s.matchMessages(ctx, b.table, later, found)
}

// classifyOvertaken decides about each row that has no message in the stream, although a later row of its aggregate has one.
// Wrongly taking such a row for stored would lose its event. Wrongly sending it would store it twice.
//
// For example, rows 1 and 2 of an aggregate are unpublished, and the stream holds only the message of row 2:
//
//   - Row 1 counts as stored (row.removed) if an interrupted batch read it before row 2, and the stream removes messages by
//     itself. A batch sends row 2 only after row 1 is stored, so the stream must have removed it. Interest streams and work
//     queues do that, as do streams with a limit for each subject.
//   - Otherwise row 1 was committed late, or its message was purged. It is published with the header Tidegate-Late. A stream
//     with a limit for each subject gets it without that header, followed by row 2 again: see skipStored.
func (s *sender) classifyOvertaken(ctx context.Context, b *batch) error {
	ranks, most := map[int32]map[uint32]int{}, 0
	for part, read := range b.read {
		ranks[part] = ranksOf(s.records.last(b.table, part).Seen)
		most = max(most, len(ranks[part])+len(read.ids))
	}
	later, err := s.readLater(ctx, b, most)
	if err != nil {
		return err
	}

	removes := b.replaces() || b.Stream.Retention != jetstream.LimitsPolicy
	lost := s.streams.of(b.StreamName).lostUpTo()
	reached := map[int64]int{} // by aggregate: the highest rank of a later row that is stored
	for _, r := range slices.Backward(slices.Concat(b.rows, later)) {
		rank := ranks[r.part][uint32(r.id)]
		highest, overtaken := reached[r.aggregate]
		switch {
		case r.message != nil:
			// This message is no proof that the earlier rows of its aggregate are stored, in two cases. It is from before an accepted loss, which
			// may have taken theirs. Or it was itself sent out of order. Rank 0 proves nothing.
			if r.message.Seq <= lost || r.message.Header.Get(event.HeaderLate) != "" {
				rank = 0
			}
			reached[r.aggregate] = max(highest, rank)
		case removes && wasStoredBefore(rank, highest, r.reused):
			r.removed = true
		case overtaken && !b.replaces():
			r.Event.Late = event.LateRepair
		}
	}
	return nil
}

// wasStoredBefore reports whether a row without a message must have been stored, because a later row of its aggregate is
// stored. That holds if an interrupted batch read the row before the stored one.
//
// rank and storedRank are the places of the two rows in batchRecord.Seen, counted from 1. They are 0 for a row that no
// interrupted batch has read. reused is row.reused.
func wasStoredBefore(rank, storedRank int, reused bool) bool {
	if reused {
		// Another event has had this id, and the interrupted batch may have read that one. So the rank proves nothing about this row.
		return false
	}
	return 0 < rank && rank < storedRank
}

// replaces reports whether the stream keeps only the last messages of each subject, so that a new message can remove an older one. In such
// a stream, a row may have been stored although it has no message.
func (b *batch) replaces() bool { return b.Stream.MaxMsgsPerSubject > 0 }

// skipStored keeps rows that an interrupted batch has stored from being sent again, by setting their Pub.Done.
//
// There is one exception, for a stream that keeps only the last messages of a subject. For example, row 1 of an aggregate is
// missing there, and row 2 is stored. Sending only row 1 could replace the message of row 2, and leave the older event as
// the last one. So after a missing row, the later rows of its aggregate are sent again.
func (s *sender) skipStored(b *batch, rows []*row) {
	for _, r := range rows {
		switch {
		case b.replacing[r.aggregate]:
			r.departure = nil
		case r.message != nil || r.removed:
			r.Pub.Done = true
			s.res.Metrics.Skipped.Inc()
		case b.replaces():
			b.replacing[r.aggregate] = true
		}
	}
}
