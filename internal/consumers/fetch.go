package consumers

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natsreply"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// fetchWait is how long fetch waits for all of its messages.
const fetchWait = 2 * time.Second

// fetch returns the next messages of a consumer: at most batch, and fewer if the server is slow or refuses. The client's own function
// fails at a subject that an older server has cut.
func (s *survey) fetch(ctx context.Context, of *jetstream.ConsumerInfo, batch int) ([]*nats.Msg, error) {
	nc := s.conn.NATS()
	replies := make(chan *nats.Msg, batch+1)
	sub, err := nc.ChanSubscribe(nc.NewInbox(), replies)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }()
	body := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, fetchWait)
	if err := nc.PublishRequest(source.API(s.conn)+"CONSUMER.MSG.NEXT."+of.Stream+"."+of.Name, sub.Subject, body); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchWait+time.Second)
	defer cancel()
	var all []*nats.Msg
	for len(all) < batch {
		select {
		case m := <-replies:
			if m.Reply == "" { // an answer of the server
				return all, nil
			}
			natsreply.Restore(m, sub.Subject)
			all = append(all, m)
		case <-ctx.Done():
			return all, nil
		}
	}
	return all, nil
}
