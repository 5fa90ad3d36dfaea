// Command tiles keeps a cache of rendered map tiles fresh: it follows an area, and deletes the tiles that a changed feature touches.
//
//	go run ./examples/tiles -bbox 13.0,52.3,13.8,52.7 cache
//
// A tile is the file cache/zoom/column/row.png. Deleting it twice does no harm, so this consumer needs neither ids nor an order.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/area"
)

func main() {
	bbox := flag.String("bbox", "13.0,52.3,13.8,52.7", "the area: west,south,east,north in degrees")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *bbox, flag.Arg(0)); err != nil {
		fmt.Fprintln(os.Stderr, "tiles:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, bbox, cache string) error {
	if cache == "" {
		return errors.New("name the folder of the cache")
	}
	filters, err := follow(bbox)
	if err != nil {
		return err
	}
	conn, err := nats.Connect(os.Getenv("NATS_URL"), nats.MaxReconnects(-1))
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	consumer, err := js.CreateOrUpdateConsumer(ctx, "OUTBOX", jetstream.ConsumerConfig{
		Durable: "tiles", FilterSubjects: filters, AckPolicy: jetstream.AckExplicitPolicy,
	})
	if err != nil {
		return err
	}
	reading, err := consumer.Consume(func(m jetstream.Msg) {
		if err := refresh(cache, m.Data()); err != nil {
			fmt.Fprintf(os.Stderr, "tiles: %s: %v\n", m.Subject(), err)
			return // it comes again
		}
		_ = m.Ack() // if it gets lost, the message comes again
	}, jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { fmt.Fprintln(os.Stderr, "tiles:", err) }))
	if err != nil {
		return err
	}
	fmt.Printf("following %s with %d subject filters\n", bbox, len(filters))
	defer context.AfterFunc(ctx, reading.Drain)()
	<-reading.Closed()
	if ctx.Err() == nil { // the connection is closed for good, or the consumer was deleted
		return errors.Join(errors.New("NATS delivers no more messages"), conn.LastError())
	}
	return nil
}

// follow returns the subjects of all features in a box. The resolution is the outbox's h3_resolution.
func follow(bbox string) ([]string, error) {
	var west, south, east, north float64
	if _, err := fmt.Sscanf(bbox, "%g,%g,%g,%g", &west, &south, &east, &north); err != nil {
		return nil, fmt.Errorf("-bbox %s: %w", bbox, err)
	}
	box, err := area.Box(west, south, east, north)
	if err != nil {
		return nil, err
	}
	cover, err := box.Cover(area.Options{Subject: "geo.features.*.{h3}", Resolution: 8})
	if err != nil {
		return nil, err
	}
	return cover.Filters, nil
}

// refresh deletes the tiles that an event lists: those where the feature is, and those where it was.
func refresh(cache string, body []byte) error {
	var event struct {
		Tiles [][3]int // zoom, column, row
	}
	if err := json.Unmarshal(body, &event); err != nil {
		return err
	}
	for _, t := range event.Tiles {
		tile := filepath.Join(cache, fmt.Sprintf("%d/%d/%d.png", t[0], t[1], t[2]))
		if err := os.Remove(tile); err == nil {
			fmt.Println("deleted", tile)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
