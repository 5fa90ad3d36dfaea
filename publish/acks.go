package publish

import (
	"fmt"

	"github.com/nats-io/nats.go"
)

// Acks is the subscription that receives all acknowledgements of a session. It survives reconnects.
type Acks struct {
	// Inbox is the argument for ordered.New.
	Inbox string
	C     <-chan *nats.Msg
	sub   *nats.Subscription
}

// Acks subscribes to a new inbox. Acknowledgements that do not fit into the buffer are dropped, and the outcome of their messages
// is then unknown until AckTimeout. The buffer should hold twice the number of messages that may be in flight.
func (c *Conn) Acks(buffer int) (*Acks, error) {
	inbox := c.nc.NewInbox()
	ch := make(chan *nats.Msg, buffer)
	sub, err := c.nc.ChanSubscribe(inbox+".*.*", ch)
	if err != nil {
		return nil, fmt.Errorf("subscribe to acknowledgements: %w", err)
	}
	return &Acks{Inbox: inbox, C: ch, sub: sub}, nil
}

// Close unsubscribes. The channel stays open, but receives nothing more.
func (a *Acks) Close() error {
	if err := a.sub.Unsubscribe(); err != nil && !isAny(err, nats.ErrConnectionClosed, nats.ErrBadSubscription) {
		return fmt.Errorf("unsubscribe from acknowledgements: %w", err)
	}
	return nil
}
