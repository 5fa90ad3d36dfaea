package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// durableNames holds the name of each stream's consumer. The examples run beside the demo, so they must use other names.
var durableNames = map[string]string{stream: "audit-log", layerStream: "bike-map"}

// consumer is a durable JetStream consumer, as a service that follows the stream would have.
type consumer struct {
	conn    *nats.Conn
	js      jetstream.JetStream
	reading jetstream.ConsumeContext
}

// consume calls handle for each message of a stream. An ackWait of 0 is the server's default.
func consume(ctx context.Context, s *server.Server, stream string, ackWait time.Duration, handle func(jetstream.Msg)) (*consumer, error) {
	conn, err := nats.Connect("", nats.InProcessServer(s), nats.Name("tidegate demo"))
	if err != nil {
		return nil, fmt.Errorf("connect consumer: %w", err)
	}
	c := &consumer{conn: conn}
	if c.js, err = jetstream.New(conn); err != nil {
		conn.Close()
		return nil, fmt.Errorf("connect consumer: %w", err)
	}
	from, err := c.js.CreateConsumer(ctx, stream, jetstream.ConsumerConfig{Durable: durableNames[stream], AckPolicy: jetstream.AckExplicitPolicy, AckWait: ackWait})
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("create consumer: %w", err)
	}
	c.reading, err = from.Consume(func(m jetstream.Msg) {
		handle(m)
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
