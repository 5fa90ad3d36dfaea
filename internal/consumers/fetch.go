package consumers

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natspull"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// fetchWait is how long fetch waits for all of its messages.
const fetchWait = 3 * time.Second

// fetch returns the next messages of a consumer: at most wanted, and fewer if the server is slow or refuses. The end of ctx is no error
// either: it returns what has arrived.
func (s *survey) fetch(ctx context.Context, of *jetstream.ConsumerInfo, wanted int) ([]*nats.Msg, error) {
	reader, err := natspull.Open(s.conn.NATS(), source.API(s.conn), of, wanted)
	if err != nil {
		return nil, err
	}
	defer reader.Close()

	ctx, cancel := context.WithTimeout(ctx, fetchWait)
	defer cancel()
	return collect(ctx, reader, wanted), nil
}

// collect fetches one batch after the other, until it has enough messages or gets no more.
func collect(ctx context.Context, reader *natspull.Reader, wanted int) (all []*nats.Msg) {
	for {
		before := len(all)
		for m, err := range reader.Fetch(ctx) {
			if err != nil {
				return all
			}
			all = append(all, m)
			if len(all) == wanted {
				return all
			}
		}
		if len(all) == before {
			return all
		}
	}
}
