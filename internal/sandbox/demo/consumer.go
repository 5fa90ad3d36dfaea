package demo

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
)

// consumer is an ordinary JetStream consumer, as a service that follows the stream would have.
type consumer struct {
	conn    *nats.Conn
	js      jetstream.JetStream
	reading jetstream.ConsumeContext
}

// consume prints each message to out, unless that is nil, and records its arrival.
func consume(ctx context.Context, s *server.Server, l *ledger, out io.Writer) (*consumer, error) {
	conn, err := nats.Connect("", nats.InProcessServer(s), nats.Name("tidegate demo"))
	if err != nil {
		return nil, fmt.Errorf("connect consumer: %w", err)
	}
	c := &consumer{conn: conn}
	if c.js, err = jetstream.New(conn); err != nil {
		conn.Close()
		return nil, fmt.Errorf("connect consumer: %w", err)
	}
	from, err := c.js.CreateConsumer(ctx, stream, jetstream.ConsumerConfig{AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("create consumer: %w", err)
	}
	c.reading, err = from.Consume(func(m jetstream.Msg) {
		at := time.Now()
		if id, ok := event.ParseMsgID(m.Headers().Get(event.HeaderMsgID)); ok {
			l.arrive(id.Table+"/"+event.KeyID(id.Key), at)
		}
		if out != nil {
			fmt.Fprint(out, line(at, m.Subject(), m.Headers(), m.Data()))
		}
		_ = m.Ack() // after a lost acknowledgement the message comes again; only its first arrival counts
	})
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("create consumer: %w", err)
	}
	return c, nil
}

func (c *consumer) close() {
	c.reading.Stop()
	<-c.reading.Closed()
	c.conn.Close()
}
