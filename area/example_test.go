package area_test

import (
	"context"
	"fmt"
	"log"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/area"
)

func ExampleArea_Cover() {
	town, err := area.Box(13.37, 52.50, 13.43, 52.54)
	if err != nil {
		log.Fatal(err)
	}
	cover, err := town.Cover(area.Options{Subject: "geo.features.*.{h3}", Resolution: 8})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d filters, such as %s; %.1f km around the town\n", len(cover.Filters), cover.Filters[0], cover.Margin/1000)
	// Output: 34 filters, such as geo.features.*.15.4.3.0.5.4.4.4.4; 1.4 km around the town
}

// This example creates a consumer that follows a town. docs/maps.md shows the same code.
func Example_consumer() {
	follow := func(ctx context.Context, js jetstream.JetStream) (jetstream.Consumer, error) {
		town, err := area.Box(13.37, 52.50, 13.43, 52.54) // or area.GeoJSON
		if err != nil {
			return nil, err
		}
		cover, err := town.Cover(area.Options{Subject: "geo.features.*.{h3}", Resolution: 8})
		if err != nil {
			return nil, err
		}
		return js.CreateOrUpdateConsumer(ctx, "OUTBOX", jetstream.ConsumerConfig{
			Durable: "town", FilterSubjects: cover.Filters, AckPolicy: jetstream.AckExplicitPolicy,
		})
	}
	_ = follow
}
