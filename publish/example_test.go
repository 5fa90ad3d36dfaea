package publish_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// This example creates a stream on the server at NATS_URL, and stores one message. A second run stores nothing, as long as the stream's
// duplicate window remembers the message's id.
//
// The example keeps no checkpoint. So it stores the message again after that window, and does not notice a stream that was deleted or
// restored. Package bridge handles both, retries, and has many messages in flight.
func Example() {
	ctx := context.Background()
	conn, err := publish.Connect(ctx, publish.Config{URL: os.Getenv("NATS_URL")}, slog.Default(), publish.Hooks{})
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	const inCheckpoint = false // with true, a missing stream counts as lost, and is not created again
	stream, err := conn.EnsureStream(ctx, publish.StreamConfig{Name: "OUTBOX", Create: true}, []string{"outbox.*.*"}, inCheckpoint)
	if err != nil {
		log.Fatal(err)
	}

	// Package router makes such a message from an outbox row.
	const id = "shop/public.outbox/7"
	row := &publish.Row{Msg: event.Message{
		Subject: "outbox.order.1001", ID: id, Body: []byte(`{"total": 4999}`),
		Headers: []event.Header{{Name: event.HeaderMsgID, Value: id}},
	}}
	if err := stream.Check(&row.Msg, conn.MaxPayload()); err != nil {
		log.Fatal(err)
	}

	msg := &nats.Msg{Subject: row.Msg.Subject, Header: nats.Header{}, Data: row.Msg.Body}
	for _, h := range row.Msg.Headers {
		msg.Header.Add(h.Name, h.Value)
	}
	ack, err := conn.JetStream().PublishMsg(ctx, msg)
	if err != nil {
		log.Fatal(err) // the message may be stored all the same, so a retry must use the same id
	}

	// JetStream compares only ids. If another event has used this id, the row is not stored.
	if ack.Duplicate {
		same, err := stream.VerifyDuplicate(ctx, ack.Sequence, row)
		if err != nil {
			log.Fatal(err)
		}
		if !same {
			log.Fatalf("another event has the id %s", id)
		}
	}
	fmt.Println("stored at stream sequence", ack.Sequence)
}
