package poller

import (
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/ordered"
)

// errAtomicRefused ends a batch early, because the stream has refused an atomic batch: a group of messages that JetStream is asked to
// store together. The refusal does not say which row has caused it, and some of the messages may be stored. So the batch records keep all
// rows. The next batch searches the stream for them, and sends the missing ones singly, so that a refusal shows its row.
var errAtomicRefused = errors.New("the stream has refused an atomic batch")

// singleFor is how long a poller sends the messages of a table one by one after the stream has refused an atomic batch. A further refusal
// then shows which row is at fault.
const singleFor = 5 * time.Second

// endsEarly reports whether an error ends only the batch. The worker then marks the stored rows, and goes on with another batch in the same
// session.
func endsEarly(err error) bool {
	return errors.Is(err, errStreamFull) || errors.Is(err, errAtomicRefused) || errors.Is(err, errTimeIsUp)
}

// allowAtomic sets whether the publisher may send several waiting rows of one aggregate as an atomic batch, which JetStream stores
// together. To change that, it replaces the publisher, and the old one's rows would be dropped. So call it only while the publisher has no
// rows.
func (s *sender) allowAtomic(allowed bool) {
	if s.single == allowed {
		s.single = !allowed
		s.resetPublisher()
	}
}

// atomicSender passes messages on to NATS, and counts those of refused atomic batches. The publisher goes on counting these as in flight,
// although no further answer will come. With the count, drain knows when to stop waiting. It is part of a sender.
type atomicSender struct {
	ordered.Sender
	// staged counts the messages of the present atomic batch that were sent so far. The last message of such a batch is recognized by its
	// reply subject, which the others lack. The total then moves to sizes.
	staged int
	// sizes holds the number of messages in each unanswered atomic batch, by its reply subject.
	sizes map[string]int
	// refused counts the messages of all atomic batches that the stream has refused. It starts at 0 with each new publisher.
	refused int
}

func (s *atomicSender) PublishMsg(m *nats.Msg) error {
	if m.Reply == "" {
		s.staged++
	} else if s.staged > 0 {
		s.sizes[m.Reply] = s.staged + 1
		s.staged = 0
	}
	return s.Sender.PublishMsg(m)
}

func (s *atomicSender) answered(m *nats.Msg, stored bool) {
	if !stored {
		s.refused += s.sizes[m.Subject]
	}
	delete(s.sizes, m.Subject)
}
