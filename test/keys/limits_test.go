package keys_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Each large row would fit into a message.
func TestRowsAboveMaxRowAreParked(t *testing.T) {
	t.Parallel()
	s := plainScene(t, "INSERT INTO notes VALUES (1, repeat('x', 3000)), (2, 'small')")
	bridge := s.stream(s.config(`
source: {name: shop}
slot: {name: {{.Slot}}, snapshot: publish}
publish: {max_row: 2KiB}
streams: [{name: EVENTS}]`+outbox+notes, nil))
	s.await(bridge, "EVENTS", "small")
	s.exec("INSERT INTO outbox (aggregate_id, payload) VALUES ('large', repeat('x', 3000)), ('last', '')")
	s.await(bridge, "EVENTS", "event.last")

	env.RequestParked(t, s.nats.URL(), "shop", parking.Retry, func(r *parking.Row) bool { return r.Table == "public.notes" })
	bridge.Eventually(t, timeout, func() bool {
		rows := env.Parked(t, s.nats.URL(), "shop")
		return len(rows) == 2 && !slices.ContainsFunc(rows, func(r *parking.Row) bool { return r.State != parking.Parked })
	}, "both large rows are parked")
	if strings.Contains(s.text("EVENTS"), "xxx") {
		t.Error("a large row is published")
	}
	s.stop(bridge)
}

func TestKeysShapeTheStream(t *testing.T) {
	t.Parallel()
	s := plainScene(t, "INSERT INTO outbox (aggregate_id) VALUES ('first')")
	bridge := s.start(`
source: {name: shop, kind: poll}
park: {max_bytes: 9MiB}
streams: [{name: EVENTS, subjects: [event.>, spare.>], max_age: 5h, max_bytes: 8MiB, duplicate_window: 7m}]` + outbox)
	s.await(bridge, "EVENTS", "event.first")
	s.stop(bridge)

	c := s.streamConfig("EVENTS")
	if got, want := fmt.Sprint(c.Subjects, c.MaxAge, c.MaxBytes, c.Duplicates), "[event.> spare.>] 5h0m0s 8388608 7m0s"; got != want {
		t.Errorf("the stream has %s, want %s", got, want)
	}
	if got := s.streamConfig(publish.ParkedStream).MaxBytes; got != 9<<20 {
		t.Errorf("the bucket of parked rows holds %d bytes, want 9 MiB", got)
	}
}

func (s *scene) streamConfig(name string) jetstream.StreamConfig {
	s.Helper()
	stream, err := s.js.Stream(s.Context(), name)
	s.must(err)
	return stream.CachedInfo().Config
}
