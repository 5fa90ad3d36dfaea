package inflight

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/router"
)

func TestAMessageSharesThePayloadOnlyWhileItIsItsBody(t *testing.T) {
	route := func(kind event.Kind) (*event.Table, *router.Route) {
		table := &event.Table{Name: "public.outbox", Kind: kind, Collection: "piers"}
		r, err := router.New(router.Config{Source: "app", Table: table, Subject: "outbox"})
		if err != nil {
			t.Fatal(err)
		}
		return table, r
	}
	events, plain := route(event.KindEvent)
	features, spatial := route(event.KindFeature)
	const text = `{"note": "long enough to hold the beginning of a feature's message"}`
	payload, pool := []byte(text), new(Pool)
	for _, reuse := range []func(*Row){func(*Row) {}, pool.Put} {
		r := new(Pool).Get()
		r.Event = event.Event{Table: events, Payload: payload}
		if err := r.fill(plain, nil); err != nil || string(r.Pub.Msg.Body) != text || &r.Pub.Msg.Body[0] != &payload[0] {
			t.Fatalf("the body is %q: %v", r.Pub.Msg.Body, err)
		}
		reuse(r)
		r.Event = event.Event{Table: features}
		if err := r.fill(spatial, nil); err != nil || string(payload) != text {
			t.Fatalf("the next message has made the payload %q: %v", payload, err)
		}
	}
}
