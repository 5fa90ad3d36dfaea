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

// unroutedPause is how long fetch waits before it repeats a request that has reached no consumer.
const unroutedPause = 20 * time.Millisecond

// fetch returns the next messages of a consumer: at most batch, and fewer if the server is slow or refuses. The client's own function
// fails at a subject that an older server has cut. The end of ctx is no error either: it returns what has arrived.
func (s *survey) fetch(ctx context.Context, of *jetstream.ConsumerInfo, batch int) ([]*nats.Msg, error) {
	nc := s.conn.NATS()
	replies := make(chan *nats.Msg, batch+1)
	sub, err := nc.ChanSubscribe(nc.NewInbox(), replies)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }()
	body := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, fetchWait)
	request := func() error {
		return nc.PublishRequest(source.API(s.conn)+"CONSUMER.MSG.NEXT."+of.Stream+"."+of.Name, sub.Subject, body)
	}
	if err := request(); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, fetchWait+time.Second)
	defer cancel()
	var all []*nats.Msg
	var again <-chan time.Time
	for len(all) < batch {
		select {
		case m := <-replies:
			switch {
			case m.Reply != "":
				natsreply.Restore(m, sub.Subject)
				all = append(all, m)
			case m.Header.Get("Status") == "503": // a cluster announces a new consumer before all its servers route requests to it
				again = time.After(unroutedPause)
			default: // another answer of the server
				return all, nil
			}
		case <-again:
			if err := request(); err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return all, nil
		}
	}
	return all, nil
}
