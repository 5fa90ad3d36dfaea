// Package natspull reads the messages that a new JetStream consumer has, without waiting for more.
package natspull

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natsreply"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	// consumerSpread is how long it may take until every server of a cluster, or a leaf node, routes requests to a new consumer.
	consumerSpread = 2 * time.Second
	// unroutedPause is the time before a request that has reached no consumer is repeated.
	unroutedPause = 20 * time.Millisecond
	// silenceLimit is how long the server may take for each reply.
	silenceLimit = 5 * time.Second
)

// Reader requests the messages of one consumer.
type Reader struct {
	nc *nats.Conn
	// next is the subject of the requests.
	next string
	// newUntil is the time until which a request may find no responder. It is zero after the first message.
	newUntil     time.Time
	batch        int
	subscription *nats.Subscription
	replies      chan *nats.Msg
}

// Open returns a Reader that requests batch messages at once, or fewer if the server has a limit. api is the prefix of JetStream's
// subjects, such as "$JS.API.". The caller closes it.
func Open(nc *nats.Conn, api string, of *jetstream.ConsumerInfo, batch int) (*Reader, error) {
	replies := make(chan *nats.Msg, 2*batch)
	subscription, err := nc.ChanSubscribe(nc.NewInbox(), replies)
	if err != nil {
		return nil, err
	}
	return &Reader{
		nc:           nc,
		next:         api + "CONSUMER.MSG.NEXT." + of.Stream + "." + of.Name,
		newUntil:     time.Now().Add(consumerSpread),
		batch:        min(batch, cmp.Or(of.Config.MaxRequestBatch, batch)),
		subscription: subscription,
		replies:      replies,
	}, nil
}

// Close ends the subscription. The consumer stays.
func (r *Reader) Close() { _ = r.subscription.Unsubscribe() }

// Fetch requests the next messages of a consumer, at most one batch, and yields those that are there. An error is yielded last. After it, or
// after the caller has left the loop early, replies may be left over, so r must not fetch again.
func (r *Reader) Fetch(ctx context.Context) iter.Seq2[*nats.Msg, error] {
	return func(yield func(*nats.Msg, error) bool) {
		each := func(m *nats.Msg) bool {
			r.newUntil = time.Time{}
			return yield(m, nil)
		}
		err := r.pull(ctx, each)
		for errors.Is(err, errUnrouted) && time.Now().Before(r.newUntil) {
			if retry.Sleep(ctx, unroutedPause) != nil {
				err = context.Cause(ctx)
				break
			}
			err = r.pull(ctx, each)
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// errUnrouted means that a request has reached no consumer.
var errUnrouted = errors.New("the server knows no such consumer (status 503)")

// pull sends one request, and calls each for its messages until that returns false. Functions of the client that receive messages are
// not used: they take one without data and with a header "Status" for an answer of the server. An answer has no reply subject.
func (r *Reader) pull(ctx context.Context, each func(*nats.Msg) bool) error {
	request := fmt.Appendf(nil, `{"batch":%d,"no_wait":true}`, r.batch)
	if err := r.nc.PublishRequest(r.next, r.subscription.Subject, request); err != nil {
		return err
	}

	silence := time.NewTimer(silenceLimit)
	defer silence.Stop()
	for range r.batch {
		select {
		case m := <-r.replies:
			silence.Reset(silenceLimit)
			switch status := m.Header.Get("Status"); {
			case m.Reply != "":
				natsreply.Restore(m, r.subscription.Subject)
				if !each(m) {
					return nil
				}
			case status == "404", status == "408": // there are no more
				return nil
			case status == "503":
				return errUnrouted
			default:
				return fmt.Errorf("the server answered %q %s", status, m.Header.Get("Description"))
			}
		case <-silence.C:
			return nats.ErrTimeout
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
