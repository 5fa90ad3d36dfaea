package bucket

import (
	"math"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestRemovedEntriesStayResolvedAfterNATSIsKilled(t *testing.T) {
	t.Parallel()
	ctx, server := t.Context(), testkit.NATS(t)
	b := &instance.Resources{Source: &source.Source{Config: &config.Config{Source: config.Source{Name: "app"}}, Log: discard}, Config: &config.Config{Source: config.Source{Name: "app"}}, Log: discard}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	connect := func() {
		var err error
		b.Conn, err = publish.Connect(ctx, publish.Config{Name: "test", URL: server.URL()}, discard, publish.Hooks{})
		check(err)
		t.Cleanup(b.Conn.Close)
		b.Bucket, err = b.Conn.EnsureParkedBucket(ctx, 1, false, parking.Prefixes("app")...)
		check(err)
	}
	revisions := map[string]uint64{}
	put := func(key string, m *event.Message) uint64 {
		var err error
		revisions[key], err = b.Conn.Put(ctx, key, m.Body, revisions[key], m.Headers...)
		check(err)
		return revisions[key]
	}
	row := func(name string, states ...parking.State) (revision uint64) {
		for _, state := range states {
			var m event.Message
			(&parking.Row{Source: "app", Name: name, State: state}).Fill(&m, b.Conn.PutSubject, 1<<20)
			revision = put(parking.BucketKey("app", name), &m)
		}
		return revision
	}
	connect()
	row("parked", parking.Parked)
	open := put("request.app.open", &event.Message{Body: []byte(`{"action":"retry"}`)})
	row("released", parking.Parked, parking.Waiting, parking.Released)
	check(b.Conn.Purge(ctx, "row.app.earlier", row("earlier", parking.Parked, parking.Released))) // as an older bridge has left it
	forgotten := []parking.Ref{{Name: "forgotten", Revision: row("forgotten", parking.Parked, parking.Discarded)}}
	refused := map[int]string{}
	if check(Forget(ctx, b, Polled(), forgotten, refused, func() {})); len(refused) > 0 {
		t.Errorf("refused: %v", refused)
	}
	server.Kill9(t)
	server.Start(t)
	connect()
	if rows, err := parking.List(ctx, b.Conn, "app"); err != nil || len(rows) != 1 {
		t.Errorf("%d rows after one was forgotten, want only the parked one; error %v", len(rows), err)
	}
	for range 3 {
		request := put(parking.PublishingKey("app"), &event.Message{Body: []byte(`{"action":"publish"}`)})
		for _, done := range []bool{false, true} {
			var m event.Message
			(&parking.Answer{Done: done}).Fill(&m, "app", "")
			put(parking.AnswerKey("app", request), &m)
		}
	}
	for range 3 { // each crash revives an older revision
		check(RemoveOld(ctx, b, &publish.Checkpoint{Parked: publish.Parked{Upto: math.MaxUint64}}, time.Now().Add(2*answeredFor)))
		if state, err := b.Bucket.Info(ctx); err != nil || state.Messages != 3 {
			t.Errorf("%d entries, want the parked row, the open request and the record; error %v", state.Messages, err)
		}
		server.Kill9(t)
		server.Start(t)
		connect()
		if rows, err := parking.List(ctx, b.Conn, "app"); err != nil || len(rows) != 1 || rows[0].Name != "parked" {
			t.Errorf("%d rows, want only the parked one; error %v", len(rows), err)
		}
		if last, err := parking.Publishing(ctx, b.Conn, "app"); err != nil || !last.Done {
			t.Errorf("a finished request is open again; error %v", err)
		}
		if answer, _, err := parking.ReadAnswer(ctx, b.Conn, "app", open); err != nil || answer.Done {
			t.Errorf("the open request counts as finished; error %v", err)
		}
	}
}
