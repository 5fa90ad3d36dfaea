package inbox

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
	"github.com/tidegate-cdc/tidegate/internal/process/samestream"
)

const (
	natsTimeout = 5 * time.Second
	maxSilence  = 30 * time.Second
)

// streamID identifies a stream. One that is created again under the same name has other sequences. See also isStreamOf.
func streamID(info *jetstream.StreamInfo) string {
	return info.Config.Name + "@" + info.Created.UTC().Format(time.RFC3339Nano)
}

// isStreamOf reports whether a position in the stream with this streamID is one in the present stream, whose creation time NATS may have changed.
func isStreamOf(info *jetstream.StreamInfo, id string, at streamPlace) bool {
	created, hasName := strings.CutPrefix(id, info.Config.Name+"@")
	return hasName && samestream.Of(info).HasPosition(created, at.seq, at.stored)
}

// dropped returns the sequence of the last message before the stream's first one, or 0.
func dropped(info *jetstream.StreamInfo) uint64 { return max(info.State.FirstSeq, 1) - 1 }

// idLifetime returns how long the ids of events are kept beside a stream with this max_age, or 0 for no limit.
func (c *Consumer) idLifetime(maxAge time.Duration) time.Duration {
	switch {
	case maxAge > 0:
		return max(c.cfg.KeepIDs, maxAge+24*time.Hour)
	case c.cfg.KeepIDs > 0:
		return max(c.cfg.KeepIDs, c.leastKeep)
	}
	return 0
}

// lookUp asks NATS for the stream and its present state. A retention other than limits is a *configError.
func (c *Consumer) lookUp(ctx context.Context) (jetstream.Stream, *jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	stream, err := c.js.Stream(ctx, c.cfg.Stream)
	if err != nil {
		return nil, nil, fmt.Errorf("look up stream %s: %w", c.cfg.Stream, err)
	}
	return stream, stream.CachedInfo(), checkStream(stream.CachedInfo())
}

// prepare checks both servers and the subjects, so that an instance that could not read does not become the active one. At a consumer's first start
// it stores where to begin. It runs before each session, and sets mayNote, subjects and the charset. Its reader only tests that NATS
// accepts the subjects.
func (c *Consumer) prepare(ctx context.Context) error {
	var known int
	if err := query(ctx, c.store, []any{&known}, knownSQL, c.cfg.Name); err != nil {
		return err
	}
	if err := query(ctx, c.store, []any{&c.mayNote}, inboxnote.AllowedSQL); err != nil {
		return err
	}
	var unicode bool
	err := query(ctx, c.store, []any{&unicode}, unicodeSQL)
	if err != nil {
		return err
	}
	c.charset.unicode.Store(unicode)
	if c.subjects, err = c.fit(ctx, strings.Join(slices.Sorted(slices.Values(c.cfg.Subjects)), " ")); err != nil {
		return err
	}
	stream, info, err := c.lookUp(ctx)
	if err != nil {
		return err
	}
	r, err := c.newReader(ctx, stream, streamPlace{seq: info.State.LastSeq}, c.cfg.Subjects)
	if err != nil {
		return err
	}
	deleteReader(ctx, stream, r)
	if known > 0 {
		return nil
	}

	c.firstStart.at, c.firstStart.lastSeq = time.Now(), info.State.LastSeq
	if err := c.clearNotes(ctx); err != nil {
		return err
	}

	before := max(c.cfg.StartSequence, 1) - 1
	switch {
	case c.cfg.StartSequence == StartAtEnd:
		before = info.State.LastSeq
	case !c.cfg.StartTime.IsZero():
		if before, err = c.lastBefore(ctx, stream, c.cfg.StartTime); err != nil {
			return err
		}
	}
	// Messages that were deleted before the first start are not missed.
	before = max(min(before, info.State.LastSeq), dropped(info))
	var stored int64
	if at, err := c.storedAt(ctx, stream, before); err == nil {
		stored = at
	}
	err = query(ctx, c.store, []any{&before}, firstStartSQL, c.cfg.Name, streamID(info), before, stored, c.subjects)
	if errors.Is(err, sql.ErrNoRows) { // another instance was faster
		return nil
	}
	return err
}

// lastBefore returns the sequence of the last message that was stored before t, or the one before the stream's first message.
func (c *Consumer) lastBefore(ctx context.Context, stream jetstream.Stream, t time.Time) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	info, err := stream.Info(ctx)
	if err != nil {
		return 0, err
	}
	meta, err := c.first(ctx, stream, jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &t})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return info.State.LastSeq, nil
	}
	if err != nil {
		return 0, err
	}
	return meta.Sequence.Stream - 1, nil
}

// inactiveThreshold returns how long NATS is to keep an unused JetStream consumer. The stream may limit that.
func inactiveThreshold(stream jetstream.Stream) time.Duration {
	const wanted = 5 * time.Minute
	return min(wanted, cmp.Or(stream.CachedInfo().Config.ConsumerLimits.InactiveThreshold, wanted))
}

// open finds the position from which to read, stores it in s.lease, and creates s.queue. If the stream was created again or restored,
// sequences prove nothing, so it goes by time. A position that is too early is safe while the ids of applied events are kept. After
// an error s.queue is still nil.
func (s *session) open(ctx context.Context) error {
	stream, info, err := s.lookUp(ctx)
	if err != nil {
		return err
	}
	s.stream = stream
	s.until = info.State.LastSeq
	s.keepIDs = s.idLifetime(info.Config.MaxAge)
	done, seen := s.lease.done, s.lease.seen
	same, err := s.unchanged(ctx, s.stream, done)
	if err != nil {
		return err
	}
	if !same || !isStreamOf(info, s.lease.stream, done) || done.seq > info.State.LastSeq {
		// Everything that was stored before the last finished event is finished too. The minute allows for clocks that differ.
		before := done
		if done.seq, err = s.lastBefore(ctx, stream, time.Unix(0, done.stored).Add(-time.Minute)); err != nil {
			return err
		}
		if done.stored, err = s.timeOf(ctx, done.seq); err != nil {
			return err
		}
		seen = 0
		s.log.Warn("the stream was created again or restored: continuing with the messages that were stored since",
			"stream", streamID(info), "stream_before", s.lease.stream, "sequence", done.seq, "sequence_before", before.seq)
	}
	s.seen.Store(max(done.seq, min(seen, info.State.LastSeq)))
	s.streams[streamID(info)] = true
	// A group has no single stream while it follows a new one. It must keep its members meanwhile.
	s.streams[""] = true
	s.lease.stream = streamID(info)
	s.lease.done = done
	s.queue = newQueue(done, s.events)
	if s.receiver != nil {
		s.queue.maxReleasing = maxSending
	}

	s.countMissed(0, dropped(info))
	s.reportMissed()
	return nil
}

// timeOf returns when the message at a stream sequence was stored, in ns since 1970, or 0 if there is none.
func (s *session) timeOf(ctx context.Context, seq uint64) (int64, error) {
	if seq == 0 {
		return 0, nil
	}
	stored, err := s.storedAt(ctx, s.stream, seq)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return 0, nil
	}
	return stored, err
}

// unchanged returns false if the stream has another message at this place, or none yet, because it was restored from a backup. It returns
// true if nothing can be compared: the time is unknown, or the message was deleted. With an error it always returns false.
func (c *Consumer) unchanged(ctx context.Context, stream jetstream.Stream, m streamPlace) (bool, error) {
	if m.stored == 0 {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	// The state comes first: a restored stream may reach the sequence between the two requests.
	info, err := stream.Info(ctx)
	if err != nil {
		return false, fmt.Errorf("look up stream %s: %w", c.cfg.Stream, err)
	}
	stored, err := c.storedAt(ctx, stream, m.seq)
	if err == nil {
		return stored == m.stored, nil
	}
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return info.State.LastSeq >= m.seq, nil // deleted since
	}
	return false, fmt.Errorf("read message %d of stream %s: %w", m.seq, c.cfg.Stream, err)
}

// reader is a JetStream consumer, and the last message of it that was queued.
type reader struct {
	jetstream.Consumer
	last streamPlace
	// received counts the messages so far.
	received atomic.Uint64
	// reached is last.seq, for other goroutines.
	reached atomic.Uint64
	// pending is how many messages NATS had for it behind last.
	pending uint64
	// delivered is the last stream sequence that NATS was seen to have sent. It belongs to lookAtStream.
	delivered uint64
	// sweep is nil if NATS selects the messages.
	sweep *sweep
}

// read fills the queue in stream order until ctx ends. Whenever messages may have been lost on the way, it begins again behind
// the last one that it has. It also changes between a reader with filters and a sweep. It returns an error only if nextReader does, which
// ends the session.
func (s *session) read(ctx context.Context) error {
	last := s.lease.done
	silence := s.silence
	// outcome is why the reader before has ended, and backlog is what it had pending.
	var outcome error
	var backlog uint64

	for {
		r, err := s.nextReader(ctx, last, outcome, backlog)
		if err != nil {
			return err
		}
		behind := r.CachedInfo().NumPending > 0
		s.reader.Store(r)
		if !errors.Is(outcome, errSparse) && s.beginsDense(ctx, r) {
			err = errDense
		} else {
			err = s.receive(ctx, r, silence)
		}

		outcome = err
		backlog = r.pending
		if errors.Is(err, errSilent) && r.last == last && behind { // a large message on a slow link looks like silence
			silence = min(2*silence, maxSilence)
		}
		last = r.last
		deleteReader(ctx, s.stream, r)
		if ended(ctx) {
			return nil
		}

		switch {
		case errors.Is(err, errDense), errors.Is(err, errSparse), errors.Is(err, errSwept):
			continue
		case errors.Is(err, errBulky):
			s.sweepPause.afterBulky(r.sweep.selected)
			continue
		case r.sweep != nil:
			s.sweepPause.afterFailure(r.sweep.lag(r.pending))
		}
		s.log.Warn("reading the stream was interrupted; continuing", "error", err, "sequence", last.seq)
		if !wait(ctx, minPause) {
			return nil
		}
	}
}

// nextReader returns the reader that follows one that has ended with outcome, and left a backlog. outcome is nil for the first reader. Only
// errDense leads to a sweep, which reads without filters.
func (s *session) nextReader(ctx context.Context, last streamPlace, outcome error, backlog uint64) (*reader, error) {
	if !errors.Is(outcome, errDense) {
		return s.resume(ctx, last, s.cfg.Subjects)
	}
	r, err := s.resume(ctx, last, nil)
	if err != nil {
		s.sweepPause.afterFailure(backlog)
		return nil, err
	}
	r.sweep = newSweep(backlog, r.pending)
	return r, nil
}

// resume returns a reader that continues after last. A JetStream consumer does not outlive a restore, so the stream is compared after
// it is there, unless the comparison needs the only free consumer. If the stream was restored, the error is errChanged.
func (s *session) resume(ctx context.Context, last streamPlace, filters []string) (*reader, error) {
	r, err := s.newReader(ctx, s.stream, last, filters)
	if err != nil {
		return nil, err
	}
	same, err := s.unchanged(ctx, s.stream, last)
	if same {
		return r, nil
	}
	deleteReader(ctx, s.stream, r)
	if errors.Is(err, jetstream.ErrMaximumConsumersLimit) {
		if same, err = s.unchanged(ctx, s.stream, last); same {
			return s.newReader(ctx, s.stream, last, filters)
		}
	}
	return nil, cmp.Or(err, errChanged)
}

// newReader creates an ephemeral consumer without acknowledgements: the position is in PostgreSQL.
func (c *Consumer) newReader(ctx context.Context, stream jetstream.Stream, last streamPlace, filters []string) (*reader, error) {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	cfg := jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: last.seq + 1}
	if len(filters) == 1 { // nats-server 2.9 supports only this field
		cfg.FilterSubject = filters[0]
	} else {
		cfg.FilterSubjects = filters
	}
	consumer, err := c.createConsumer(ctx, stream, cfg)
	if err != nil {
		return nil, checkRefusal(fmt.Errorf("read the subjects %q of stream %s: %w", c.cfg.Subjects, c.cfg.Stream, err))
	}
	r := &reader{Consumer: consumer, last: last, pending: consumer.CachedInfo().NumPending}
	r.reached.Store(last.seq)
	return r, nil
}

func deleteReader(ctx context.Context, stream jetstream.Stream, r jetstream.Consumer) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = stream.DeleteConsumer(ctx, r.CachedInfo().Name) // the server removes an unused one after a while
}

// receive queues the messages of r, pull after pull. It returns why r has to be replaced, and never nil.
func (s *session) receive(ctx context.Context, r *reader, silence time.Duration) error {
	from, err := subscribe(s.js)
	if err != nil {
		return err
	}
	defer from.close()
	if r.sweep != nil {
		from.maxBytes = sweepPull(s.js)
	}
	for large := false; err == nil; {
		if large && r.sweep != nil { // it may have another subject
			return errBulky
		}
		before := r.last
		received := r.received.Load()
		large, err = from.pull(ctx, r.CachedInfo(), large, silence, func(m *nats.Msg) error { return s.enqueue(ctx, r, m, r.last == before) })
		if err == nil && s.turnedDense(ctx, r, r.received.Load()-received, r.last.seq-before.seq) {
			return errDense
		}
	}
	return err
}

// enqueue waits for room in the queue, and adds the next message of a reader. first is set for the first message of a pull. Any error ends
// the reader. r.last has then moved only if the error is from sweep.count, so the next reader neither skips nor repeats a message.
func (s *session) enqueue(ctx context.Context, r *reader, m *nats.Msg, first bool) error {
	meta, err := m.Metadata()
	if err != nil {
		return err
	}
	if meta.Sequence.Consumer != r.received.Load()+1 {
		return errGap
	}

	seq := meta.Sequence.Stream
	if len(s.cfg.Subjects) == 0 {
		s.countMissed(r.last.seq, seq-1)
	} else if first && seq-1 > max(r.last.seq, s.seen.Load()) { // other subjects, or dropped between two pulls
		_, info, err := s.lookUp(ctx)
		if err != nil {
			return err
		}
		s.countMissed(r.last.seq, min(seq-1, dropped(info)))
	}

	at := streamPlace{seq, meta.Timestamp.UnixNano()}
	selected := r.sweep == nil || selects(s.cfg.Subjects, m.Subject)
	if selected {
		if err := s.accept(ctx, m, at); err != nil {
			return err
		}
	}

	r.last = at
	r.pending = meta.NumPending
	r.reached.Store(seq)
	r.received.Add(1)
	if r.sweep != nil {
		return r.sweep.count(selected, m.Size(), r.pending)
	}
	s.sweepPause.count()
	return nil
}

// accept queues a message of the consumer's subjects, unless it is left to another instance.
func (s *session) accept(ctx context.Context, m *nats.Msg, at streamPlace) error {
	wanted, err := s.wants(ctx, m, at)
	if err != nil {
		return err
	}
	if !wanted {
		s.queue.pass(at)
		return nil
	}
	e := newEvent(m.Subject, m.Header, m.Data, fmt.Sprintf("%s#%d/%d", s.lease.stream, at.seq, at.stored))
	e.streamPlace = at
	e.read = time.Now()
	if err := s.fitEvent(ctx, e); err != nil {
		return err
	}
	return s.queue.add(ctx, e)
}

// lookAtStream updates the statistics, counts dropped messages, and moves s.seen to the stream's end if nothing is outstanding. It returns
// an error, which ends the session, only if the stream was deleted or created again. A lag that cannot be read counts as unknown.
func (s *session) lookAtStream(ctx context.Context) error {
	read := false
	defer func() { s.stats.lagRead.Store(read) }()
	r := s.reader.Load()
	if r == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	stream, err := s.stream.Info(ctx)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("look up stream %s: %w", s.cfg.Stream, err)
	}
	if err != nil {
		return nil // read notices too that NATS cannot be reached, and decides
	}
	if streamID(stream) != s.lease.stream {
		return errChanged
	}

	consumer, err := r.Info(ctx)
	if errors.Is(err, jetstream.ErrConsumerNotFound) && s.queue.isClosed() {
		read = s.lookWithoutReader(ctx, stream, r)
	}
	if err != nil {
		return nil // read creates another one
	}
	if isFromFollower(consumer) {
		return nil
	}
	r.delivered = consumer.Delivered.Stream

	// The stream was looked at first, so nothing up to its last sequence is outstanding if nothing is pending now.
	onTheWay := max(consumer.Delivered.Consumer, r.received.Load()) - r.received.Load()
	s.stats.lag.Store(s.share.part(r.sweep.lag(consumer.NumPending+onTheWay)) + uint64(s.queue.length()))
	read = true
	s.noteProgress(stream, consumer.NumPending+onTheWay)
	if onTheWay == 0 { // a purge moves Delivered.Stream too
		s.countMissed(r.reached.Load(), dropped(stream))
	} else if len(s.cfg.Subjects) > 0 {
		s.countMissed(consumer.Delivered.Stream, dropped(stream))
	}
	if consumer.NumPending+onTheWay == 0 && s.queue.length() == 0 { // the next session has to read queued events again
		s.seen.Store(stream.State.LastSeq)
	}
	s.reportMissed()
	return nil
}

// isFromFollower reports whether a replica has answered for a reader that has no leader. Its counts may all be 0, as if nothing were pending.
func isFromFollower(reader *jetstream.ConsumerInfo) bool {
	return reader.Config.Replicas > 1 && (reader.Cluster == nil || reader.Cluster.Leader == "")
}

// lookWithoutReader updates the statistics after NATS has removed r, because the queue has been full for long. It reports whether it could.
func (s *session) lookWithoutReader(ctx context.Context, stream *jetstream.StreamInfo, r *reader) bool {
	counter, err := s.newReader(ctx, s.stream, streamPlace{seq: r.reached.Load()}, s.cfg.Subjects)
	if err != nil {
		return false
	}
	deleteReader(ctx, s.stream, counter)

	s.stats.lag.Store(s.share.part(counter.pending) + uint64(s.queue.length()))
	s.noteProgress(stream, counter.pending)
	s.countMissed(max(r.delivered, r.reached.Load()), dropped(stream))
	s.reportMissed()
	return true
}
