package publish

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

// consumerGrace is how long the server keeps the consumer of a killed process.
const consumerGrace = 10 * time.Second

// consumerSpread is how long it may take until every server of a cluster, or a leaf node, routes requests to a new consumer.
const consumerSpread = 2 * time.Second

// reader is a temporary consumer.
type reader struct {
	conn *Conn
	info *jetstream.ConsumerInfo
	// newUntil is the time until which a request may find no responder. It is zero after the first message.
	newUntil     time.Time
	batch        int
	subscription *nats.Subscription
	replies      chan *nats.Msg
}

// newReader creates a consumer from which at most batch messages are fetched at once. The caller closes it.
func (c *Conn) newReader(ctx context.Context, stream string, config jetstream.ConsumerConfig, batch int) (*reader, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	config.AckPolicy = jetstream.AckNonePolicy
	config.MemoryStorage = true
	config.Replicas = 1
	config.InactiveThreshold = consumerGrace
	consumer, err := c.js.CreateConsumer(ctx, stream, config)
	if hasCode(err, codeInactiveThreshold) {
		config.InactiveThreshold = 0 // the stream's limit
		consumer, err = c.js.CreateConsumer(ctx, stream, config)
	}
	if err != nil {
		return nil, fmt.Errorf("create consumer: %w", causeOf(ctx, err))
	}
	r := &reader{conn: c, info: consumer.CachedInfo(), newUntil: time.Now().Add(consumerSpread), replies: make(chan *nats.Msg, 2*batch)}
	r.batch = min(batch, cmp.Or(r.info.Config.MaxRequestBatch, batch))
	if r.subscription, err = c.nc.ChanSubscribe(c.nc.NewInbox(), r.replies); err != nil {
		r.close(ctx)
		return nil, fmt.Errorf("%w: %w", errIncomplete, err)
	}
	return r, nil
}

// close removes the consumer, because it counts towards max_consumers. A user who may not delete it lets it expire, which takes up
// to a second. After an error it expires later.
func (r *reader) close(ctx context.Context) {
	_ = r.subscription.Unsubscribe()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	c := r.conn
	request := deleteConsumer + r.info.Stream
	if !c.avoids(request) {
		asking, done := c.optional(ctx, request+"."+r.info.Name)
		defer done()
		if err := c.call(asking, request+"."+r.info.Name, nil, &struct{}{}); !errors.Is(err, nats.ErrPermissionViolation) {
			return
		}
		c.avoid(request, avoidDenied)
	}
	r.info.Config.InactiveThreshold = time.Millisecond
	_, _ = c.js.UpdateConsumer(ctx, r.info.Stream, r.info.Config)
}

// fetch requests the next messages of a consumer, at most r.batch, and yields those that are there. An error is yielded last. After it, or
// after the caller has left the loop early, replies may be left over, so r must not fetch again.
func (r *reader) fetch(ctx context.Context) iter.Seq2[*nats.Msg, error] {
	return func(yield func(*nats.Msg, error) bool) {
		each := func(m *nats.Msg) bool {
			r.newUntil = time.Time{}
			return yield(m, nil)
		}
		err := r.pull(ctx, each)
		for errors.Is(err, errUnrouted) && time.Now().Before(r.newUntil) {
			if err = causeOf(ctx, retry.Sleep(ctx, tailIdle)); err == nil {
				err = r.pull(ctx, each)
			}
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
func (r *reader) pull(ctx context.Context, each func(*nats.Msg) bool) error {
	request := fmt.Appendf(nil, `{"batch":%d,"no_wait":true}`, r.batch)
	if err := r.conn.nc.PublishRequest(r.conn.prefix+"CONSUMER.MSG.NEXT."+r.info.Stream+"."+r.info.Name, r.subscription.Subject, request); err != nil {
		return err
	}

	silence := time.NewTimer(callTimeout)
	defer silence.Stop()
	for range r.batch {
		select {
		case m := <-r.replies:
			silence.Reset(callTimeout)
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
