package router_test

import (
	"fmt"
	"log"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/router"
)

// This example makes the message of one event. It builds the event by hand. To read one from a row, use [event.Table.Bind] and
// [event.Binding.Fill], as the example JetStream of package slot does.
func Example() {
	outbox := &event.Table{Name: "public.outbox", Kind: event.KindEvent}
	route, err := router.New(router.Config{Source: "shop", Table: outbox, Subject: "outbox.{aggregate_type}.{aggregate_id}"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the stream needs the subjects", route.Subjects())

	id := []byte("7")
	ev := event.Event{
		Table: outbox, ID: id, Key: event.AppendKey(nil, id, event.Undated), // the key becomes a part of Nats-Msg-Id
		AggregateType: []byte("order"), AggregateID: []byte("1001"), EventType: []byte("OrderPlaced"),
		Payload: []byte(`{"total": 4999}`), ContentType: "application/json",
	}
	var m event.Message
	if err := route.Fill(&m, &ev, nil); err != nil { // only a map feature has a geometry
		log.Fatal(err) // another attempt would fail too, so package bridge parks such a row
	}

	fmt.Println(m.Subject)
	for _, h := range m.Headers {
		fmt.Printf("%s: %s\n", h.Name, h.Value)
	}
	fmt.Printf("%s\n", m.Body)
	// Output:
	// the stream needs the subjects outbox.*.*
	// outbox.order.1001
	// Nats-Msg-Id: shop/public.outbox/7
	// Tidegate-Id: 7
	// Tidegate-Event-Type: OrderPlaced
	// Tidegate-Aggregate-Type: order
	// Tidegate-Aggregate-Id: 1001
	// Content-Type: application/json
	// {"total": 4999}
}
