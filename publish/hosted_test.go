package publish_test

import (
	"log/slog"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connectHosted(t *testing.T, c publish.Config) *publish.Conn {
	t.Helper()
	conn, err := publish.Connect(t.Context(), c, slog.New(slog.DiscardHandler), publish.Hooks{Refused: func(err error) { t.Error(err) }})
	succeed(t, err)
	t.Cleanup(conn.Close)
	return conn
}

func TestHostedAccountGetsSizes(t *testing.T) {
	t.Parallel()
	h, ctx := testkit.StartHostedNATS(t), t.Context()
	c := connectHosted(t, publish.Config{URL: h.Leaf.URL(), Domain: testkit.HostedDomain, ParkedMaxBytes: 5 << 20})
	for _, s := range []publish.StreamConfig{{Name: "CHOSEN", Create: true}, {Name: "GIVEN", Create: true, MaxBytes: 7 << 20}} {
		_, err := c.EnsureStream(ctx, s, []string{s.Name}, false)
		succeed(t, err)
	}
	_, err := publish.OpenCheckpoints(ctx, c, 1, jetstream.FileStorage)
	succeed(t, err)
	_, err = c.EnsureParkedBucket(ctx, 1, false)
	succeed(t, err)
	for name, want := range map[string]int64{"CHOSEN": 1 << 30, "GIVEN": 7 << 20, "KV_tidegate": 4 << 20, publish.ParkedStream: 5 << 20} {
		s, err := c.JetStream().Stream(ctx, name)
		succeed(t, err)
		if got := s.CachedInfo().Config; got.MaxBytes != want || got.Discard != jetstream.DiscardNew {
			t.Errorf("%s has max_bytes %d and %v, want %d and DiscardNew", name, got.MaxBytes, got.Discard, want)
		}
	}
}
