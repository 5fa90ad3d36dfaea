package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	layerStream = "LAYERS"
	// layerSQL creates a layer that has no outbox, trigger or version column.
	layerSQL = `CREATE TABLE public.bikes (id bigint PRIMARY KEY GENERATED ALWAYS AS IDENTITY, battery int NOT NULL, geom geometry(Point, 4326) NOT NULL);
		ALTER TABLE public.bikes REPLICA IDENTITY FULL`
	// layerSettings continues the list of streams in settings. Polling cannot publish a table.
	layerSettings = `  - name: LAYERS
tables:
  - {table: public.bikes, columns: [battery], stream: LAYERS, subject: "geo.bikes.{event_type}.{h3}"}
`
)

// editLayer adds, rides or removes a bike, and writes no event.
func (w *writer) editLayer(ctx context.Context, tx pgx.Tx) (err error) {
	const some = " WHERE id = (SELECT id FROM public.bikes ORDER BY random() LIMIT 1 FOR UPDATE SKIP LOCKED)"
	switch chance := w.rand.IntN(10); {
	case chance < 3:
		_, err = tx.Exec(ctx, "INSERT INTO public.bikes (battery, geom) VALUES (100, $1::text::geometry)", somewhere(w.rand).point())
	case chance < 9:
		_, err = tx.Exec(ctx, "UPDATE public.bikes SET battery = battery * 0.9, geom = ST_Translate(geom, (random() - 0.5) / 50, (random() - 0.5) / 50)"+some)
	default:
		_, err = tx.Exec(ctx, "DELETE FROM public.bikes"+some)
	}
	return err
}

// Layer is the layer's table compared with the copy that the consumer has built from its messages.
type Layer struct {
	Rows      int `json:"rows"`
	Messages  int `json:"messages"`
	Different int `json:"different"` // rows that only one of the two has, or with other values
}

// bike is a message of the layer.
type bike struct {
	Action     string
	Key        struct{ ID int64 }
	Properties struct{ Battery int }
	Geometry   struct{ Coordinates [2]float64 }
}

// layerCopy is the consumer's copy of the layer.
type layerCopy struct {
	mu       sync.Mutex
	bikes    map[int64]bike
	messages int
}

func (c *layerCopy) apply(body []byte) {
	var b bike
	_ = json.Unmarshal(body, &b) // the comparison shows a bad message
	c.mu.Lock()
	defer c.mu.Unlock()
	c.messages++
	switch b.Action {
	case "created", "changed", "existing":
		c.bikes[b.Key.ID] = b
	case "removed":
		delete(c.bikes, b.Key.ID)
	}
}

// await compares the copy with the table until they are equal, or no message has come for a while.
// A remaining difference is no error: it is in Layer.Different.
func (c *layerCopy) await(ctx context.Context, e *environment) (*Layer, error) {
	conn, err := e.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("compare the layer: %w", err)
	}
	defer conn.Close(ctx)
	var last Layer
	since := time.Now()
	err = poll(ctx, "compare the layer", func() (bool, error) {
		now, err := c.compare(ctx, conn)
		if now.Messages != last.Messages {
			since = time.Now()
		}
		last = now
		return now.Different == 0 || time.Since(since) > arrivalTimeout, err
	})
	return &last, err
}

func (c *layerCopy) compare(ctx context.Context, conn *pgx.Conn) (Layer, error) {
	c.mu.Lock()
	l, copied := Layer{Messages: c.messages}, maps.Clone(c.bikes)
	c.mu.Unlock()
	var (
		id       int64
		battery  int
		lon, lat float64
	)
	rows, _ := conn.Query(ctx, "SELECT id, battery, ST_X(geom), ST_Y(geom) FROM public.bikes") // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&id, &battery, &lon, &lat}, func() error {
		b, ok := copied[id]
		if at := b.Geometry.Coordinates; !ok || b.Properties.Battery != battery || math.Hypot(at[0]-lon, at[1]-lat) > 1e-7 { // messages are rounded
			l.Different++
		}
		l.Rows++
		delete(copied, id)
		return nil
	})
	l.Different += len(copied)
	return l, err
}
