package inbox

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natsreply"
)

// The most that one pull asks for. NATS closes a connection for which too many bytes wait, and this one is the application's.
const (
	pullMessages = 200
	pullBytes    = 1 << 20
	pullExpiry   = 10 * time.Second
)

// replies receives stored messages. The functions of nats.go cannot: they take an event that has no payload and a header
// "Status" for an answer of the server.
type replies struct {
	js       jetstream.JetStream
	sub      *nats.Subscription
	messages chan *nats.Msg
	// maxBytes is the most that one pull asks for.
	maxBytes int
}

func subscribe(js jetstream.JetStream) (*replies, error) {
	messages := make(chan *nats.Msg, 2*pullMessages) // one pull, with its heartbeats
	sub, err := js.Conn().ChanSubscribe(js.Conn().NewInbox(), messages)
	return &replies{js, sub, messages, pullBytes}, err
}

func (r *replies) close() { _ = r.sub.Unsubscribe() } // fails only if it has ended already

// request calls the JetStream API.
func (r *replies) request(subject string, body []byte) error {
	o := r.js.Options()
	prefix := strings.TrimSuffix(cmp.Or(o.APIPrefix, jetstream.DefaultAPIPrefix), ".")
	if o.Domain != "" {
		prefix = "$JS." + o.Domain + ".API"
	}
	return r.js.Conn().PublishRequest(prefix+"."+subject, r.sub.Subject, body)
}

func (r *replies) next(ctx context.Context, silence time.Duration) (*nats.Msg, error) {
	select {
	case m := <-r.messages:
		return m, nil
	case <-time.After(silence):
		return nil, errSilent
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func refusal(m *nats.Msg) error {
	return fmt.Errorf("NATS answered %s", strings.TrimSpace(m.Header.Get("Status")+" "+m.Header.Get("Description")))
}

// pull requests messages of a consumer once, and calls each for them. With single it asks for one message of any size.
// It reports whether the next message is so large that it needs this. An expired pull is no error, even without a message. If not even a
// heartbeat arrives within silence, the error is errSilent. After any error, also one of each, replies may be left over, so r must not pull
// again.
func (r *replies) pull(ctx context.Context, of *jetstream.ConsumerInfo, single bool, silence time.Duration, each func(*nats.Msg) error) (large bool, err error) {
	batch, bytes := min(pullMessages, cmp.Or(of.Config.MaxRequestBatch, pullMessages)), r.maxBytes
	if single {
		batch, bytes = 1, 0
	}
	request := fmt.Appendf(nil, `{"batch":%d,"max_bytes":%d,"expires":%d,"idle_heartbeat":%d}`, batch, bytes, pullExpiry, min(silence/2, time.Second))
	if err := r.request("CONSUMER.MSG.NEXT."+of.Stream+"."+of.Name, request); err != nil {
		return false, err
	}

	for count, size := 0, 0; count < batch && size != r.maxBytes; { // at exactly its limit, a pull ends without an answer
		m, err := r.next(ctx, silence)
		if err != nil {
			return false, err
		}
		switch status, text := m.Header.Get("Status"), m.Header.Get("Description"); {
		case m.Reply != "": // an answer of the server has none
			count++
			size += m.Size()
			natsreply.Restore(m, r.sub.Subject)
			if err := each(m); err != nil {
				return false, err
			}
		case status == "100", text == "Batch Completed": // a heartbeat, or the end of the pull before
		case status == "408": // expired
			return false, nil
		case text == "Message Size Exceeds MaxBytes":
			return count == 0, nil
		default:
			return false, refusal(m)
		}
	}
	return false, nil
}

// storedAt returns when a message was stored, in ns since 1970, or jetstream.ErrMsgNotFound.
func (c *Consumer) storedAt(ctx context.Context, stream jetstream.Stream, seq uint64) (int64, error) {
	if !stream.CachedInfo().Config.AllowDirect {
		if behindLeaf(c.js) {
			return c.consumedAt(ctx, stream, seq)
		}
		m, err := stream.GetMsg(ctx, seq)
		if err != nil {
			return 0, err
		}
		return m.Time.UnixNano(), nil
	}

	r, err := subscribe(c.js)
	if err != nil {
		return 0, err
	}
	defer r.close()
	if err := r.request("DIRECT.GET."+c.cfg.Stream, fmt.Appendf(nil, `{"seq":%d}`, seq)); err != nil {
		return 0, err
	}
	m, err := r.next(ctx, natsTimeout)
	if err != nil {
		return 0, err
	}

	if times := m.Header.Values(nats.JSTimeStamp); len(times) > 0 {
		at, err := time.Parse(time.RFC3339Nano, times[len(times)-1]) // a republished message has an earlier one too
		return at.UnixNano(), err
	}
	if m.Header.Get("Status") == "404" {
		return 0, jetstream.ErrMsgNotFound
	}
	return 0, refusal(m)
}
