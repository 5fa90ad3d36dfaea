package poller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// LostRecords describes the streams that have lost messages, and the records in the bucket that still refer to those messages.
// A poller stops when it meets such a record. Once an operator has accepted the loss, Remove corrects the records, and polling resumes.
type LostRecords struct {
	Streams []*publish.LostError
	// Purged names those of Streams that someone has purged. The others were deleted, restored or recreated.
	Purged []string
	// keys holds, for each batch record, the value that Remove will write: the record with its stream sequences lowered. Remove writes
	// only those whose stream is in Streams.
	keys          map[kvrecord.Record[batchRecord]]savedRecord
	streamRecords []lostStreamRecord
	// parked holds the entries of the rows that are parked or being retried, for the outboxes that publish to one of Streams. See
	// ReleaseMarked.
	parked []*parking.Row
}

// lostStreamRecord is the stream record of a stream that has lost messages. Remove overwrites it, and notes that messages up to end may be
// missing. end is the stream's present last sequence.
type lostStreamRecord struct {
	key     kvrecord.Record[streamRecord]
	version kvrecord.Version
	end     uint64
	// kept stays in the record: max_age for whichever process creates the stream again, and how far a limit for each subject has held.
	kept publish.Fingerprint
}

// FindLostRecords compares the batch records and stream records of a source with its streams. It changes nothing.
//
// For example, a batch record says that the stream had reached sequence 900, but the stream ends at 700. It was then restored or
// recreated, and has lost at least the messages 701 to 900.
func FindLostRecords(ctx context.Context, src *source.Source, conn *publish.Conn) (*LostRecords, error) {
	found := &LostRecords{keys: map[kvrecord.Record[batchRecord]]savedRecord{}}
	ends, lost := map[string]uint64{}, map[string]*publish.LostError{}
	for _, o := range src.Outboxes {
		exists, err := conn.Keys(ctx, parking.PollKeys(src.Config.Source.Name, o.Table.Name))
		if errors.Is(err, jetstream.ErrStreamNotFound) { // the bucket is missing, so there is no record to compare
			return found, nil
		}
		if err != nil {
			return nil, err
		}
		for part := range partitions {
			key := batchKey(parking.PollKey(src.Config.Source.Name, o.Table.Name, part), o)
			if !exists[key.Key] {
				continue
			}
			n, version, err := readKey(ctx, conn, key)
			if err != nil {
				return nil, err
			}
			if n.Stream != o.StreamName { // it was deleted, or is from when the outbox had another stream
				continue
			}
			end, known := ends[n.Stream]
			mayBeNewer := n.After > end && lost[n.Stream] == nil // a running bridge may have written the record after the end was read
			if !known || mayBeNewer {
				if end, err = endOf(ctx, conn, n.Stream, src.Subjects(n.Stream)); err != nil {
					return nil, err
				}
				ends[n.Stream] = end
			}
			// An interrupted batch may have stored messages in the restored stream, and the next batch must find them. So the new record points to
			// before the stream's end, by as many messages as all batches that can run at once may send. A row can have two messages: a moved
			// feature also sends one to the place that it has left.
			recent := uint64(2 * partitions * src.Config.Poll.Batch)
			found.keys[key] = savedRecord{batchRecord: n.rewound(end - min(end, recent)), Version: version}
			if n.After <= end {
				continue
			}
			if lost[n.Stream] == nil {
				lost[n.Stream] = lostAfter(n.Stream, end, n.After)
				found.Streams = append(found.Streams, lost[n.Stream])
			} else if n.After > lost[n.Stream].To {
				*lost[n.Stream] = *lostAfter(n.Stream, end, n.After)
			}
		}
	}

	for _, s := range src.Config.Streams {
		if err := found.checkStreamRecord(ctx, src, conn, s.Name); err != nil {
			return nil, err
		}
	}

	rows, err := parking.List(ctx, conn, src.Config.Source.Name)
	found.parked = slices.DeleteFunc(rows, func(r *parking.Row) bool {
		o := src.Outbox(r.Table)
		return !r.State.Unresolved() || o == nil || !found.has(o.StreamName)
	})
	return found, err
}

// CheckStreams returns a *publish.LostError if a stream has lost messages that its stream record names. Unlike FindLostRecords, it makes no
// request for each outbox.
func CheckStreams(ctx context.Context, src *source.Source, conn *publish.Conn) error {
	var found LostRecords
	for _, s := range src.Config.Streams {
		if err := found.checkStreamRecord(ctx, src, conn, s.Name); err != nil {
			return err
		}
	}
	if len(found.Streams) > 0 {
		return found.Streams[0]
	}
	return nil
}

func (l *LostRecords) has(stream string) bool {
	return slices.ContainsFunc(l.Streams, func(lost *publish.LostError) bool { return lost.Stream == stream })
}

// ReleaseMarked sets the entries in l.parked whose rows are marked to Released, so that they block no row. A restored bucket may still list a
// row as parked that was published and marked after the backup. No retry would find it among the unpublished rows. The other entries stay,
// because one may be the last copy of a row that was deleted or scrubbed.
func (l *LostRecords) ReleaseMarked(ctx context.Context, src *source.Source, conn *publish.Conn) error {
	if len(l.parked) == 0 {
		return nil
	}
	sql, err := src.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)

	for _, r := range l.parked {
		row, err := outboxsql.One(ctx, sql, src.Outbox(r.Table).Spec().Within(conn.MaxPayload()), []byte(event.KeyID(r.Key)), r.Key)
		if err != nil && !outboxsql.NotOfType(err) {
			return err
		}
		if !row.Done {
			continue
		}
		var m event.Message
		r.State = parking.Released
		r.Fill(&m, conn.PutSubject, conn.MaxEntry())
		_, err = conn.Put(ctx, parking.BucketKey(r.Source, r.Name), m.Body, r.Revision, m.Headers...)
		if unlessChanged(err) != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	return nil
}

// rewound returns the batch record with each stream sequence lowered to at most to. The record's batch may have gone on sending after
// the stream was restored or recreated. Those messages lie below the recorded sequences, where the next batch would not look for them.
func (r *batchRecord) rewound(to uint64) batchRecord {
	next := *r
	next.After = min(r.After, to)
	next.Former = min(r.Former, to)
	next.Recent = min(r.Recent, to)
	if i := r.Interrupted; i != nil {
		next.Interrupted = &span{min(i.After, to), i.First, i.Last}
	}
	return next
}

// checkStreamRecord compares a stream with its stream record, and adds any loss to l. That loss replaces one that was found through
// batch records. Those know only where the stream ended before each batch, so their range of lost messages may be too short.
func (l *LostRecords) checkStreamRecord(ctx context.Context, src *source.Source, conn *publish.Conn, name string) error {
	key, subjects := streamKey(src.Config.Source.Name, name), src.Subjects(name)
	r, version, err := key.Read(ctx, conn)
	if err != nil || r.Mark.Seq == 0 || len(subjects) == 0 {
		return err
	}
	s, err := conn.OpenStream(ctx, name, subjects)
	if err == nil {
		err = r.verify(ctx, s, fully)
	}
	var lost *publish.LostError
	switch {
	case errorpolicy.IsNotCovered(err): // the stream lacks the source's subjects, which is no loss: a start adds or reports them
		return nil
	case !errors.As(err, &lost):
		return err
	case s == nil:
		history.SetLostRange(lost, r.Fingerprint, r.Mark.Seq)
	}
	if errors.Is(err, publish.ErrPurged) {
		l.Purged = append(l.Purged, name)
	}
	end, err := endOf(ctx, conn, name, subjects)
	l.Streams = append(slices.DeleteFunc(l.Streams, func(e *publish.LostError) bool { return e.Stream == name }), lost)
	kept := publish.Fingerprint{MaxAge: r.Fingerprint.MaxAge, SubjectLimit: publish.SubjectLimit{HeldUpTo: min(r.Fingerprint.SupersededUpTo(), end)}}
	l.streamRecords = append(l.streamRecords, lostStreamRecord{key, version, end, kept})
	return err
}

// RecordedMaxAge returns the max_age in the stream record of a stream. It is 0 if there was no limit, or if there is no record.
func RecordedMaxAge(ctx context.Context, src *source.Source, conn *publish.Conn, stream string) (time.Duration, error) {
	r, _, err := streamKey(src.Config.Source.Name, stream).Read(ctx, conn)
	return r.Fingerprint.MaxAge, err
}

// endOf returns the last sequence of a stream, 0 if it does not exist.
func endOf(ctx context.Context, conn *publish.Conn, stream string, subjects []string) (uint64, error) {
	s, err := conn.OpenStream(ctx, stream, subjects)
	if gone := (*publish.LostError)(nil); errors.As(err, &gone) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	state, err := s.Info(ctx)
	return state.Last, err
}

func lostAfter(stream string, end, before uint64) *publish.LostError {
	return &publish.LostError{Stream: stream, From: end + 1, To: before, Reason: fmt.Sprintf(
		"its last sequence is %d, and it was %d before: it was recreated or restored", end, before)}
}

// Remove lets the source resume after a loss. For the streams that have lost messages, it lowers the sequences
// in the batch records, and empties the stream records. It overwrites records and deletes none, because a crash of NATS can bring back an
// older value of a purged key (see parking.Settled).
//
// A bridge may have written a record since FindLostRecords. Such a batch record is left as it is. For a stream record, the error is
// publish.ErrChanged.
func (l *LostRecords) Remove(ctx context.Context, conn *publish.Conn) error {
	for key, next := range l.keys {
		if !l.has(next.Stream) {
			continue
		}
		if _, err := key.Write(ctx, slotlock.None, conn, next.batchRecord, next.Version); unlessChanged(err) != nil {
			return err
		}
	}
	for _, lost := range l.streamRecords {
		next := streamRecord{AcceptedAt: time.Now(), LostUpTo: lost.end, Fingerprint: lost.kept}
		if _, err := lost.key.Write(ctx, slotlock.None, conn, next, lost.version); err != nil {
			return err
		}
	}
	return nil
}
