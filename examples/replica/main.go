// Command replica keeps a live copy of one area of a layer in a second database. Kill it at any time.
//
//	COPY_URL=postgres://… go run ./examples/replica -collection bikes -bbox 13.0,52.3,13.8,52.7
//
// It reads the stream from its start. If the stream no longer has every row of the area, ask for them once:
//
//	tidegate snapshot public.bikes --bbox 13.0,52.3,13.8,52.7
//
// A database holds one area of each layer. For another area, begin with an empty database.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/router"
)

const schema = `CREATE TABLE IF NOT EXISTS replica (
	collection text,
	key        text,
	properties jsonb NOT NULL,
	geometry   jsonb, -- GeoJSON; with PostGIS, store ST_GeomFromGeoJSON of it
	awaited_in text,  -- the full copy that has begun, until it mentions the row
	PRIMARY KEY (collection, key))`

// upsert stores the message $3. Properties that it lists as unchanged keep their values.
const upsert = `INSERT INTO replica VALUES ($1, $2, $3::jsonb->'properties', $3->'geometry')
	ON CONFLICT (collection, key) DO UPDATE SET geometry = excluded.geometry, awaited_in = NULL, properties = excluded.properties ||
		(SELECT COALESCE(jsonb_object_agg(p.key, p.value), '{}') FROM jsonb_each(replica.properties) AS p WHERE $3->'unchanged' ? p.key)`

func main() {
	stream := flag.String("stream", "LAYERS", "the layer's stream")
	collection := flag.String("collection", "bikes", "the layer's collection: by default the name of its table")
	bbox := flag.String("bbox", "13.0,52.3,13.8,52.7", "the area: west,south,east,north in degrees")
	reach := flag.Float64("reach", 0, "for lines and polygons: the diameter of the largest, in metres")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *stream, *collection, *bbox, *reach); err != nil {
		fmt.Fprintln(os.Stderr, "replica:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, stream, collection, bbox string, reach float64) error {
	if os.Getenv("COPY_URL") == "" {
		return errors.New("set COPY_URL to the database for the copy")
	}
	var west, south, east, north float64
	if _, err := fmt.Sscanf(bbox, "%g,%g,%g,%g", &west, &south, &east, &north); err != nil {
		return fmt.Errorf("-bbox %s: %w", bbox, err)
	}
	box, err := area.Box(west, south, east, north)
	if err != nil {
		return err
	}
	token := string(router.AppendToken(nil, []byte(collection))) // subjects escape spaces and dots
	cover, err := box.Cover(area.Options{Subject: "geo." + token + ".*.{h3}", Resolution: 8, Reach: reach, Markers: true})
	if err != nil {
		return err
	}
	return follow(ctx, box, inbox.Config{Name: "replica-" + token, Stream: stream, Subjects: cover.Filters})
}

func follow(ctx context.Context, box *area.Area, cfg inbox.Config) error {
	pool, err := pgxpool.New(ctx, os.Getenv("COPY_URL"))
	if err != nil {
		return err
	}
	defer pool.Close()
	if _, err := pool.Exec(ctx, inbox.Schema+schema); err != nil {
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
	consumer, err := inbox.New(js, inbox.Pgx(pool, func(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
		if e.Marker != "" {
			return applyMarker(ctx, tx, e)
		}
		return applyChange(ctx, tx, e, box)
	}), cfg)
	if err != nil {
		return err
	}
	fmt.Printf("following with %d subject filters\n", len(cfg.Subjects))
	return consumer.Run(ctx)
}

// applyChange stores a row that is in the area. It deletes one that was removed, has left, or is only in the margin of the filters.
func applyChange(ctx context.Context, tx pgx.Tx, e *inbox.Event, box *area.Area) error {
	inside, err := box.Holds(e.Data)
	if err != nil {
		return err
	}
	if inside {
		_, err = tx.Exec(ctx, upsert, e.AggregateType, e.AggregateID, e.Data)
	} else {
		_, err = tx.Exec(ctx, "DELETE FROM replica WHERE collection = $1 AND key = $2", e.AggregateType, e.AggregateID)
	}
	return err
}

// applyMarker applies a message about the whole table. inbox calls it after all earlier changes, and before all later ones.
func applyMarker(ctx context.Context, tx pgx.Tx, e *inbox.Event) (err error) {
	id, _ := event.ParseMsgID(e.ID) // both markers of a copy have the same Run
	switch e.Marker {
	case "truncated":
		_, err = tx.Exec(ctx, "DELETE FROM replica WHERE collection = $1", e.AggregateType)
	case "snapshot_begin":
		_, err = tx.Exec(ctx, "UPDATE replica SET awaited_in = $2 WHERE collection = $1", e.AggregateType, id.Run)
	case "snapshot_end":
		_, err = tx.Exec(ctx, "DELETE FROM replica WHERE collection = $1 AND awaited_in = $2", e.AggregateType, id.Run)
	}
	return err
}
