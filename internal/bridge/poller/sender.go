package poller

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/publish"
)

// sender builds the messages of a worker's rows, and sends those that the streams lack. It owns the publisher and all that is in flight.
// Only the worker's goroutine changes it. The goroutines of a time limit, of pings and of comparisons read what it was lent or has opened.
type sender struct {
	// The worker lends the sender these.
	res     *instance.Resources
	db      *connection
	parked  *parkedRows
	records *batchRecords
	budget  *inflight.Budget
	streams *Streams
	// counts must be held to call Metrics.CountStored. All senders of the session share it.
	counts *sync.Mutex

	// waiting holds the hashes of the aggregates that have a row which the present batch cannot publish. The batch must not send their
	// later rows, which would overtake it.
	waiting map[int64]bool
	// batch is the batch whose rows are being sent. It is nil at other times, also while rows are sent that a command has
	// requested.
	batch *batch
	// sendUntil is the time at which the present batch stops sending, and marks what is stored: see errTimeIsUp. It is zero unless the
	// rows of a batch are being sent.
	sendUntil time.Time

	preparer *instance.Preparer
	// lookup is nil if no outbox looks geometries up.
	lookup    *lookup.Lookup
	acks      *publish.Acks
	publisher *ordered.Publisher
	atomics   *atomicSender
	// openStreams holds the streams that the present publisher has been told of. allStreams holds the streams of all
	// outboxes, by their names.
	openStreams map[*publish.Stream]bool
	allStreams  map[string]*publish.Stream
	// single is set while the publisher must send each message by itself, and not in an atomic batch: see allowAtomic.
	single bool
	// retries holds, for each reason, how many of the publisher's retries were already added to the metrics. So countRetries adds only the
	// new ones.
	retries map[string]uint64
	// drops is how often the connection to NATS had been lost when the sender was opened. A higher count later shows a new loss, which
	// ends the session: NATS may have been restored meanwhile.
	drops uint64
}

// open creates the look-up of geometries, the preparer and the publisher, and checks the streams for lost messages. It writes nothing.
func (s *sender) open(ctx context.Context) (err error) {
	s.waiting, s.allStreams = map[int64]bool{}, map[string]*publish.Stream{}
	for _, o := range s.res.Source.Outboxes {
		s.allStreams[o.StreamName] = o.Stream
	}
	if s.lookup, err = s.res.Source.NewLookup(s.res.Conn.MaxPayload()); err != nil {
		return err
	}
	s.preparer = s.res.NewPreparer(s.budget, s.lookup, s.res.Conn.MaxPayload())
	s.drops = s.res.Link.State().Drops
	if s.acks, err = s.res.Conn.Acks(2 * s.maxInFlight()); err != nil {
		return errorpolicy.FromNATS(err)
	}
	s.resetPublisher()
	for name, stream := range s.allStreams {
		if err := s.streams.of(name).inspect(ctx, stream); err != nil {
			return err
		}
	}
	return nil
}

func (s *sender) close() {
	if s.lookup != nil {
		s.lookup.Close()
	}
	if s.acks != nil {
		if err := s.acks.Close(); err != nil {
			s.res.Log.Debug("acknowledgements closed with an error", "error", err)
		}
	}
}

func (s *sender) maxInFlight() int { return max(1, s.res.Config.Publish.MaxInFlight/workers) }

// resetPublisher replaces the publisher by a new one. The rows that the former still had are dropped, and stay unpublished in their
// tables.
//
// Late acknowledgements of their messages still arrive in s.acks. The new publisher ignores them, because each reply subject has a random
// token that only the former knew. So such a row is not finished, although its message is stored. Its batch record still lists it, and the
// next batch finds the message in the stream. For a requested row, the answer's From does the same.
func (s *sender) resetPublisher() {
	c := s.res.Config.Publish
	s.retries = map[string]uint64{}
	s.atomics = &atomicSender{Sender: s.res.Conn, sizes: map[string]int{}}
	s.publisher = ordered.New(s.atomics, s.acks.Inbox, ordered.Options{
		MaxInFlight: s.maxInFlight(), MaxInFlightBytes: c.MaxInFlightBytes, AckTimeout: c.AckTimeout, Single: s.single,
	})
	s.publisher.Open(nil, &publish.Tail{Stream: s.res.Bucket})
	s.openStreams = map[*publish.Stream]bool{}
}

// checkStreams checks each stream for lost messages, if its full check is due. It also runs while there is nothing to
// publish. It returns an error, which ends the session, if the connection to NATS was lost since the sender was opened.
func (s *sender) checkStreams(ctx context.Context) error {
	if s.res.Link.State().Drops != s.drops { // NATS may have been restored: the next session begins with a full check
		return errorpolicy.FromNATS(nats.ErrDisconnected)
	}
	for name, stream := range s.allStreams {
		if err := s.streams.of(name).check(ctx, stream, true); err != nil {
			return err
		}
	}
	return nil
}

// A poller loses its locks with its connection to PostgreSQL, and may not notice at once. Another poller may then send the same rows.
// JetStream drops the second copy of a message only within the duplicate window. So a poller pings PostgreSQL every pingEvery while it
// sends, and stops if no ping has succeeded for a time called the lease. The lease is half of the duplicate window, but between minLease
// and maxLease.
const (
	minLease  = 1500 * time.Millisecond
	maxLease  = 10 * time.Second
	pingEvery = 200 * time.Millisecond
)

// whileLocked calls send, which publishes to a stream, and meanwhile keeps confirming that the transaction still has its locks. It
// runs the SQL statement first as the first confirmation, before send begins. send may use s.db only through withSQL.
//
// If a confirmation fails, another poller may be publishing the same rows. whileLocked then cancels send, and drops the connection to
// NATS, so that buffered messages do not arrive later. When it returns, the publisher is idle. But after an error that ends the session,
// a message may have stayed unanswered, and the server may still store it.
func (s *sender) whileLocked(ctx context.Context, stream *publish.Stream, first string, send func(context.Context) error) error {
	lease := min(max(stream.DuplicateWindow/2, minLease), maxLease)
	confirmed := time.Now()
	if err := s.db.confirmLocksBy(ctx, first, confirmed.Add(lease)); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan struct{})
	lockErr := make(chan error, 1)

	// This goroutine pings PostgreSQL while send runs. If a ping fails or comes too late, the locks may be lost, and it stops the sending.
	go func() {
		defer close(lockErr)
		for {
			select {
			case <-done:
				return
			case <-time.After(pingEvery):
			}
			asked := time.Now()
			if err := s.db.confirmLocksBy(ctx, ping, confirmed.Add(lease)); err != nil {
				cancel(err)
				s.res.Conn.Drop()
				lockErr <- err
				return
			}
			confirmed = asked
		}
	}()

	if !s.openStreams[stream] { // each is opened when it is first needed, because there may be one for each outbox
		s.openStreams[stream] = true
		s.publisher.Open(nil, &publish.Tail{Stream: stream})
	}
	err := send(ctx)
	if err != nil {
		err = s.drain(ctx, err)
	}
	close(done)

	// Note the highest acknowledged message in the stream record, also after an error: those rows will be marked. After a loss, the record
	// must stay as it is, because it is the evidence.
	if !publish.IsLoss(err) {
		s.streams.of(stream.Name).acknowledged(s.publisher.Highest(stream))
	}
	s.countRetries()
	if err != nil {
		s.resetPublisher()
	}

	// If a failed ping has stopped the sending, its error is the real cause, and replaces that of send. A loss of messages is never
	// replaced.
	doubt := <-lockErr
	if doubt != nil && !publish.IsLoss(err) {
		return doubt
	}
	return err
}
