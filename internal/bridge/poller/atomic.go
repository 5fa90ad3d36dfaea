package poller

import (
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/publish/ordered"
)

// errAtomicRefused ends a batch early, because the stream has refused an atomic batch of its messages. It may have stored some of
// them, so the batch records stay as they are: the next batch reads the stream, and sends single messages, whose refusals name their rows.
var errAtomicRefused = errors.New("the stream has refused an atomic batch")

// singleFor is how long a poller sends no atomic batches of a table after a refusal.
const singleFor = 5 * time.Second

// endsEarly reports whether an error ends only the batch, and not the session.
func endsEarly(err error) bool {
	return errors.Is(err, errStreamFull) || errors.Is(err, errAtomicRefused) || errors.Is(err, errTimeIsUp)
}

// allowAtomic sets whether the publisher, which must be idle, sends a busy aggregate in atomic batches. A change replaces the publisher.
func (w *worker) allowAtomic(allowed bool) {
	if w.single == allowed {
		w.single = !allowed
		w.resetPublisher()
	}
}

// atomicSender counts the messages of refused atomic batches. To the publisher, they stay in flight.
type atomicSender struct {
	ordered.Sender
	// staged counts the messages since the last one with a reply subject. Such a message ends an atomic batch.
	staged int
	// sizes holds the number of messages in each unanswered atomic batch, by its reply subject.
	sizes map[string]int
	// refused counts the messages of all atomic batches that were answered, but not as stored. Only resetPublisher clears it.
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
