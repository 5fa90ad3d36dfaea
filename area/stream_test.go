package area_test

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/uber/h3-go/v4"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/router"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const template = "geo.{collection}.{event_type}.{h3}"

// TestConsumerReceivesTheEventsOfItsArea publishes features all over the world with subjects from the bridge's router, and creates a consumer for
// each region on a real server.
func TestConsumerReceivesTheEventsOfItsArea(t *testing.T) {
	regions := difficultRegions()
	dice := rand.New(rand.NewPCG(5, 6))
	for _, name := range []string{"random 1", "random 2", "random 3"} {
		at := randomPosition(dice)
		regions[name] = region{at.Lng, at.Lat, min(180, at.Lng+20*dice.Float64()), min(90, at.Lat+10*dice.Float64())}
	}
	covers := map[string]*area.Cover{}
	var places []h3.LatLng
	for range 2000 {
		places = append(places, randomPosition(dice))
	}
	for name, r := range regions {
		a, err := area.Box(r[0], r[1], r[2], r[3])
		if err != nil {
			t.Fatal(err)
		}
		if covers[name], err = a.Cover(area.Options{Subject: template, Resolution: 8}); err != nil {
			t.Fatal(err)
		}
		places = append(places, h3.LatLng{Lat: r[1], Lng: r[0]}) // on its edge
		for range 200 {
			places = append(places, randomNear(dice, r, covers[name].Margin))
		}
	}
	stream := publish(t, places)
	for name, r := range regions {
		t.Run(name, func(t *testing.T) {
			checkReceived(t, r, covers[name], places, receive(t, stream, covers[name].Filters))
		})
	}
}

// publish stores one event for each position. The message body is the index of the position.
func publish(t *testing.T, places []h3.LatLng) jetstream.Stream {
	t.Helper()
	table := &event.Table{Name: "public.feature_outbox", Kind: event.KindFeature, Collection: "features"}
	route, err := router.New(router.Config{Source: "app", Table: table, Subject: template, H3Resolution: 8})
	if err != nil {
		t.Fatal(err)
	}
	server := testkit.NATS(t)
	stream := server.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{route.Subjects()}, Storage: jetstream.MemoryStorage})
	js := server.JetStream(t)
	var m event.Message
	for i, p := range places {
		ev := &event.Event{Table: table, ID: []byte("1"), AggregateType: []byte("features"), AggregateID: []byte("1"), EventType: []byte("created")}
		if err := route.Fill(&m, ev, &geometry.Feature{Lon: p.Lng, Lat: p.Lat, HasPoint: true}); err != nil {
			t.Fatal(err)
		}
		number, err := json.Marshal(i)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.PublishAsync(m.Subject, number, jetstream.WithStallWait(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-time.After(time.Minute):
		t.Fatalf("%d messages are not acknowledged", js.PublishAsyncPending())
	}
	return stream
}

// receive returns how often a consumer with these filters received each position.
func receive(t *testing.T, stream jetstream.Stream, filters []string) map[int]int {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{FilterSubjects: filters, AckPolicy: jetstream.AckNonePolicy})
	if err != nil {
		t.Fatal(err)
	}
	received := map[int]int{}
	for waiting := int(consumer.CachedInfo().NumPending); waiting > 0; waiting-- {
		m, err := consumer.Next(jetstream.FetchMaxWait(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		var place int
		if err := json.Unmarshal(m.Data(), &place); err != nil {
			t.Fatal(err)
		}
		received[place]++
	}
	return received
}

func checkReceived(t *testing.T, r region, c *area.Cover, places []h3.LatLng, received map[int]int) {
	t.Helper()
	inside := 0
	for i, p := range places {
		switch times := received[i]; {
		case times > 1:
			t.Errorf("the event at %v was received %d times", p, times)
		case r.contains(p):
			if inside++; times == 0 {
				t.Errorf("the event at %v is inside, but was not received", p)
			}
		case times > 0 && r.distance(p) > c.Margin:
			t.Errorf("the event at %v was received, but is %.0f m away: the margin is %.0f m", p, r.distance(p), c.Margin)
		}
	}
	t.Logf("%d filters; %d events inside, %d received, of %d", len(c.Filters), inside, len(received), len(places))
}
