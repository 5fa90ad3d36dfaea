package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// errIncomplete means that a read was interrupted and has to be repeated.
var errIncomplete = errors.New("the read was interrupted")

// Read returns the messages that s holds in (after, last], in order. Their data may be missing. It may leave out messages outside
// the subjects that ReadOnly names. It ends after an error.
func (s *Stream) Read(ctx context.Context, after, last uint64) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		if err := s.read(ctx, after, last, func(m *Message) bool { return yield(m, nil) }); err != nil {
			yield(nil, err)
		}
	}
}

// ReadWithRetry is Read for a whole stream, which may take minutes. After an interruption it continues where it stopped. It yields an error
// if that is not Transient, if ctx has ended, or if the failures outlast Config.Patience.
func (s *Stream) ReadWithRetry(ctx context.Context, after, last uint64) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		patience := s.conn.patience
		read := after
		var failingSince time.Time
		for {
			err := s.read(ctx, read, last, func(m *Message) bool {
				read = m.Seq
				failingSince = time.Time{}
				return yield(m, nil)
			})
			if err == nil {
				return
			}

			if failingSince.IsZero() {
				failingSince = time.Now()
			}
			switch class, _ := Classify(err); {
			case class != Transient || ctx.Err() != nil:
			case patience > 0 && time.Since(failingSince) > patience:
				err = fmt.Errorf("wait for NATS, which has sent no message of stream %s for %v: %w", s.Name, patience, err)
			default:
				err = retry.Sleep(ctx, retryReading)
			}
			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// retryReading is the delay before an interrupted read continues.
const retryReading = 250 * time.Millisecond

// read calls each for the messages that Read returns, until it returns false.
func (s *Stream) read(ctx context.Context, after, last uint64, each func(*Message) bool) error {
	if last <= after {
		return nil
	}
	subjects, err := s.subjectsToRead(ctx)
	if err != nil {
		return err
	}
	end, err := s.lastOf(ctx, subjects, after, last)
	if err != nil || end <= after {
		return err
	}
	wanted := func(m *Message) bool {
		isOtherKey := s.bucket && len(s.filter) > 0 && !wildcard.AnyCovers(s.filter, m.Subject)
		if isOtherKey {
			return true // read on
		}
		return each(m)
	}
	if s.Retention == jetstream.LimitsPolicy {
		err = s.consume(ctx, subjects, after, end, wanted)
	}
	if s.Retention != jetstream.LimitsPolicy || hasCode(err, codeMaxConsumers) {
		err = s.conn.walk(ctx, s.Name, cmp.Or(consumerFilter(subjects), ">"), after, end, wanted)
	}
	if err != nil {
		return fmt.Errorf("read stream %s after sequence %d: %w", s.Name, after, err)
	}
	return nil
}

// lastOf asks the leader how far to read: up to the last message in (after, last] that still exists under the subjects, or up to
// last if there are newer ones. If there is nothing to read, the result is not greater than after.
func (s *Stream) lastOf(ctx context.Context, subjects []string, after, last uint64) (uint64, error) {
	info, err := s.conn.mayOverflow(ctx, s.Name, msgGet{})
	switch {
	case err != nil:
		return 0, err
	case info != nil && !slices.Equal(subjects, []string{">"}): // the connection has changed since subjectsToRead
		return 0, errIncomplete
	case info != nil && (msgGet{Seq: last}).isInside(info.state):
		return last, nil
	case info != nil: // a replica's last message may not be the leader's
		if m, err := s.conn.getMsg(ctx, s.Name, msgGet{Seq: max(last, 1), NextFor: ">"}); err != nil || m != nil {
			return last, err
		}
		return s.searchLast(ctx, ">", after, last)
	}

	var all errgroup.Group
	all.SetLimit(walkAhead)
	ends := make([]uint64, len(subjects))
	for i, subject := range subjects {
		all.Go(func() (err error) {
			ends[i], err = s.lastOfSubject(ctx, subject, after, last)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return 0, err
	}
	return slices.Max(ends), nil
}

// lastOfSubject is lastOf for one subject, on a connection that can ask for it.
func (s *Stream) lastOfSubject(ctx context.Context, subject string, after, last uint64) (uint64, error) {
	m, err := s.conn.getMsg(ctx, s.Name, msgGet{LastFor: subject})
	if err != nil {
		return 0, err
	}
	if m != nil {
		return min(m.Seq, last), nil
	}

	// For the subject ">" servers look only at the last sequence, and find nothing if the message there was deleted.
	return s.searchLast(ctx, subject, after, last)
}

// searchLast finds the last existing message in (after, last] by binary search. It returns after if there is none. If the subject has a
// message beyond last, it returns last, as lastOf does.
func (s *Stream) searchLast(ctx context.Context, subject string, after, last uint64) (uint64, error) {
	// The first request covers the whole range, because most subjects that are searched have no message.
	for from := after + 1; after < last; from = last - (last-after)/2 {
		m, err := s.conn.getMsg(ctx, s.Name, msgGet{Seq: from, NextFor: subject})
		if err != nil {
			return 0, err
		}
		if m != nil {
			after = min(max(m.Seq, from), last)
		} else {
			last = from - 1
		}
	}
	return after, nil
}

// LastBefore returns the stream sequence of the last message up to last that was stored before t, or 0. It reads few messages.
func (s *Stream) LastBefore(ctx context.Context, t time.Time, last uint64) (uint64, error) {
	var found uint64
	for found < last {
		middle := last - (last-found)/2
		m, err := s.conn.getMsg(ctx, s.Name, msgGet{Seq: middle, NextFor: ">"})
		if err != nil {
			return 0, err
		}
		if m != nil && m.Seq <= last && m.At.Before(t) {
			found = max(m.Seq, middle)
		} else {
			last = middle - 1
		}
	}
	return found, nil
}

// subjectsToRead returns the subjects under which the source's messages may be stored. It asks the server, because the stream may
// have got a subject transform since it was opened.
func (s *Stream) subjectsToRead(ctx context.Context) ([]string, error) {
	all := []string{">"}
	if len(s.filter) == 0 {
		return all, nil
	}
	if info, err := s.conn.mayOverflow(ctx, s.Name, msgGet{}); err != nil || info != nil { // lastOf cannot ask for a subject then
		return all, err
	}
	if s.bucket { // read leaves out all other subjects anyway
		return s.filter, nil
	}
	if transforms, err := s.transforms(ctx); err != nil || transforms {
		return all, err
	}
	return s.filter, nil
}

const (
	tailBatch = 2000
	tailIdle  = 20 * time.Millisecond // between fetches while a replica lags behind its leader
	// tailSilence is how long a lagging replica may deliver nothing. The next read may get another replica.
	tailSilence = 30 * time.Second
)

// consume reads through a temporary consumer up to the message at end. If that message was removed in the meantime, it asks the
// leader again how far to read. The messages have no data. It returns nil also if each returns false.
func (s *Stream) consume(ctx context.Context, subjects []string, after, end uint64, each func(*Message) bool) error {
	ctx, release := s.conn.connected(ctx)
	defer release()
	r, err := s.conn.newReader(ctx, s.Name, jetstream.ConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: after + 1, FilterSubject: consumerFilter(subjects), HeadersOnly: true,
	}, tailBatch)
	if err != nil {
		return err
	}
	defer r.close(ctx)

	delivered := uint64(0) // the last consumer sequence: a gap in it shows that a delivery was lost
	heardAt := time.Now()
	for after < end {
		before := delivered
		for m, err := range r.pull.Fetch(ctx) {
			if err != nil {
				return fmt.Errorf("%w: %w", errIncomplete, err)
			}
			meta, err := m.Metadata()
			if err != nil {
				return fmt.Errorf("%w: %w", errIncomplete, err)
			}
			if meta.Sequence.Consumer != delivered+1 {
				return fmt.Errorf("%w: delivery %d came after %d", errIncomplete, meta.Sequence.Consumer, delivered)
			}
			delivered = meta.Sequence.Consumer
			after = meta.Sequence.Stream
			if after <= end && !each(&Message{Stream: s.Name, Seq: after, Subject: m.Subject, Header: m.Header, At: meta.Timestamp}) {
				return nil
			}
		}

		if delivered > before {
			heardAt = time.Now()
			continue
		}
		if time.Since(heardAt) > tailSilence {
			return fmt.Errorf("%w: no message after sequence %d arrived for %s", errIncomplete, after, tailSilence)
		}
		if err := retry.Sleep(ctx, tailIdle); err != nil {
			return causeOf(ctx, err)
		}
		if end, err = s.lastOf(ctx, subjects, after, end); err != nil {
			return err
		}
	}
	return nil
}

// consumerFilter returns the subject that a consumer should filter by, "" for none. With several filters, a server finds a
// thousand messages a second in a stream of many subjects. Without a filter it is seventy times as fast.
func consumerFilter(subjects []string) string {
	if len(subjects) == 1 && subjects[0] != ">" {
		return subjects[0]
	}
	return ""
}

// walkAhead is the most messages that walk and lastOf request at once. One at a time, walk would fall behind the workers of a queue.
const walkAhead = 16

// walk requests each message, with its data. It is for streams that remove consumed messages, which allow no
// second consumer or would keep messages for it, for those at max_consumers, and for the bucket of checkpoints. It calls each in order, on
// the caller's goroutine, for the messages of subject in (after, end] until that returns false.
func (c *Conn) walk(ctx context.Context, stream, subject string, after, end uint64, each func(*Message) bool) error {
	for found := uint64(0); after < end; {
		var all errgroup.Group
		next := make([]*Message, min(found+1, walkAhead, end-after)) // few where gaps make the answers the same
		for i := range next {
			all.Go(func() (err error) {
				next[i], err = c.getMsg(ctx, stream, msgGet{Seq: after + 1 + uint64(i), NextFor: subject})
				return err
			})
		}
		if err := all.Wait(); err != nil {
			return err
		}
		found = 0
		for _, m := range next {
			if m != nil && m.Seq <= after {
				continue
			}
			if m == nil || m.Seq > end || !each(m) {
				return nil
			}
			after = m.Seq
			found++
		}
	}
	return nil
}
