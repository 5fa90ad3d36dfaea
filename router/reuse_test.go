package router

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// bothMessages returns all that a route makes of an event.
func bothMessages(r *Route, ev *event.Event, g *geometry.Feature) string {
	var now, left event.Message
	if err := r.Fill(&now, ev, g); err != nil {
		return err.Error()
	}
	_, err := r.Left(&left, &now, ev, g)
	return fmt.Sprintf("%s%s%s %v", dump(&now), dump(&left), r.PreviousKey(ev), err)
}

func TestMessagesDoNotDependOnEarlierRows(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	oneOf := func(texts ...string) []byte { return []byte(texts[random.IntN(len(texts))]) }
	places := []*geometry.Feature{nil, berlin(t), fromBerlin(t, pointAt(t, 2.35, 48.85)), {Status: geometry.StatusMissing}, wasInBerlin(t, &geometry.Feature{})}
	fresh := func() *Route {
		r, err := New(Config{Source: "app", Table: featureOutbox, Subject: "geo.{routing_key}.{h3}", H3Resolution: 8, Format: "cloudevents", Tiles: Tiles{[]int{9}, 4}})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}

	used := fresh()
	var key []byte
	for range 300 {
		ev, g := move(), places[random.IntN(len(places))]
		ev.RoutingKey, ev.PreviousKey = oneOf("", "north", parisCell), oneOf("", "south", nearbyCell)
		ev.Headers = oneOf("", `{"a":1,"b":2}`, `{"a":1,"a":2}`, `{"content-type":"a/b"}`, `{"content-type":"none"}`)
		ev.CreatedAt = time.UnixMilli(500 * random.Int64N(4))
		ev.CommittedAt = time.Unix(60*random.Int64N(3), 0)

		parked := string(key)
		if got, want := bothMessages(used, ev, g), bothMessages(fresh(), ev, g); got != want {
			t.Fatalf("got %s\nwant %s", got, want)
		}
		if string(key) != parked {
			t.Fatalf("the previous key %s of an earlier row has become %s", parked, key)
		}
		key = used.PreviousKey(ev)
	}
}
