package keys_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// ofKind returns a configuration for plainTables. keys are further keys of the stream, each after a comma.
func ofKind(kind, keys string) string {
	return fmt.Sprintf("source: {name: shop, kind: %s}\nslot: {name: {{.Slot}}, snapshot: publish}\nstreams: [{name: EVENTS%s}]%s", kind, keys, outbox)
}

// publishOne runs a bridge until it has stored a new row.
func (s *scene) publishOne(text, aggregate string) {
	s.Helper()
	cfg := s.config(text, nil)
	start := s.stream
	if cfg.Polls() {
		start = func(*config.Config) *inprocess.Bridge { return s.start(text) }
	}
	bridge := start(cfg)
	s.exec("INSERT INTO outbox (aggregate_id) VALUES ('" + aggregate + "')")
	s.await(bridge, "EVENTS", "event."+aggregate)
	if cfg.Polls() {
		s.awaitMarked(bridge)
	}
	s.stop(bridge)
}

func (s *scene) awaitMarked(bridge *inprocess.Bridge) {
	s.Helper()
	const marked = "SELECT bool_and(published_at IS NOT NULL) FROM outbox"
	bridge.Eventually(s.T, timeout, func() bool { return testkit.Value[bool](s.T, s.url, marked) }, "all rows are marked")
}

func (s *scene) wantMaxAge(want time.Duration) {
	s.Helper()
	if got := s.streamConfig("EVENTS").MaxAge; got != want {
		s.Errorf("the stream has a max_age of %s, want %s", got, want)
	}
}

func TestANewStreamKeepsEveryEvent(t *testing.T) {
	t.Parallel()
	s := plainScene(t, "")
	s.publishOne(ofKind("poll", ""), "first")
	s.wantMaxAge(0)
}

// The limit is shorter than the default duplicate window, which NATS would refuse.
func TestAStreamThatIsCreatedAgainKeepsItsMaxAge(t *testing.T) {
	t.Parallel()
	const age = 100 * time.Second
	for _, kind := range []string{"wal", "poll"} {
		for _, c := range []struct {
			name, keys string
			accepts    bool
			want       time.Duration
		}{
			{name: "recover", want: age},
			{name: "accept and run", accepts: true, want: age},
			{name: "unless the configuration has one", keys: ", max_age: 0"},
		} {
			t.Run(kind+"/"+c.name, func(t *testing.T) {
				t.Parallel()
				s, text := plainScene(t, ""), ofKind(kind, c.keys)
				s.nats.Stream(t, jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{"event.>"}, MaxAge: age})
				s.publishOne(text, "before")
				s.wantMaxAge(age)
				s.must(s.js.DeleteStream(t.Context(), "EVENTS"))

				if c.accepts {
					inprocess.AcceptAll(t, s.config(text, nil), "EVENTS")
				} else {
					r := s.plan(text)
					_, err := r.Apply(t.Context())
					r.Close()
					s.must(err)
				}
				s.publishOne(text, "after")
				s.wantMaxAge(c.want)
			})
		}
	}
}
