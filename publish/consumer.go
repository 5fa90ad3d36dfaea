package publish

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natspull"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
)

// consumerGrace is how long the server keeps the consumer of a killed process.
const consumerGrace = 10 * time.Second

// reader is a temporary consumer.
type reader struct {
	conn *Conn
	info *jetstream.ConsumerInfo
	pull *natspull.Reader
}

// newReader creates a consumer from which at most batch messages are fetched at once. The caller closes it.
func (c *Conn) newReader(ctx context.Context, stream string, config jetstream.ConsumerConfig, batch int) (*reader, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	config.InactiveThreshold = consumerGrace
	consumer, err := natstier.CreateReader(ctx, c.js, stream, config)
	if hasCode(err, codeInactiveThreshold) {
		config.InactiveThreshold = 0 // the stream's limit
		consumer, err = natstier.CreateReader(ctx, c.js, stream, config)
	}
	if err != nil {
		return nil, fmt.Errorf("create consumer: %w", causeOf(ctx, err))
	}

	r := &reader{conn: c, info: consumer.CachedInfo()}
	if r.pull, err = natspull.Open(c.nc, c.prefix, r.info, batch); err != nil {
		r.remove(ctx)
		return nil, fmt.Errorf("%w: %w", errIncomplete, err)
	}
	return r, nil
}

func (r *reader) close(ctx context.Context) {
	r.pull.Close()
	r.remove(ctx)
}

// remove deletes the consumer, because it counts towards max_consumers. A user who may not delete it lets it expire, which takes up
// to a second. After an error it expires later.
func (r *reader) remove(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	c := r.conn
	request := deleteConsumer + r.info.Stream
	if !c.avoids(request) {
		asking, done := c.optional(ctx, c.prefix+request+"."+r.info.Name)
		defer done()
		if err := c.call(asking, request+"."+r.info.Name, nil, &struct{}{}); !errors.Is(err, nats.ErrPermissionViolation) {
			return
		}
		c.noteDenied(request)
	}
	r.info.Config.InactiveThreshold = time.Millisecond
	_, _ = c.js.UpdateConsumer(ctx, r.info.Stream, r.info.Config)
}
