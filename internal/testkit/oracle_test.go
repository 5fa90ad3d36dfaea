package testkit_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

func TestOracleOfOraclesFails(t *testing.T) {
	for name, c := range map[string]struct {
		reason  string
		oracle  func(testing.TB)
		verdict string
	}{
		"passes rightly":         {"", func(testing.TB) {}, ""},
		"fails rightly":          {"lost", func(t testing.TB) { t.Fatal("lost"); t.Error("goes on") }, ""},
		"fails in its cleanup":   {"lost", func(t testing.TB) { t.Cleanup(func() { t.Errorf("%s", "lost") }) }, ""},
		"is blind":               {"lost", func(testing.TB) {}, "the oracle passes"},
		"raises a false alarm":   {"", func(t testing.TB) { t.FailNow() }, "the oracle fails"},
		"gives the wrong reason": {"lost", func(t testing.TB) { t.Fatalf("%s", "repeated") }, "the oracle fails"},
	} {
		r := &recorder{TB: t}
		testkit.CheckOracle(r, c.reason, c.oracle)
		if (r.failure == "") != (c.verdict == "") || !strings.HasPrefix(r.failure, c.verdict) {
			t.Errorf("an oracle that %s: %q, want %q", name, r.failure, c.verdict)
		}
	}
}

func TestOracleAllStoredFails(t *testing.T) {
	s := planted.New(t)
	s.CheckComparison(t, func(t testing.TB) { testkit.AllStored(t, time.Millisecond, s.URL, s.NATS, env.Stream, s.Table) })
}

// Row 3 never comes, so an oracle that waited for it would wait for an hour.
func TestOracleDoesNotWaitAfterAWrongMessage(t *testing.T) {
	s := planted.New(t)
	row := func(n int) *nats.Msg { return planted.With(planted.Row(n), event.HeaderEventType, strconv.Itoa(n)) }
	for reason, messages := range map[string][]*nats.Msg{
		"duplicates 1,":   {row(1), row(1)},
		"extra 1,":        {row(1), row(9)},
		"out of order 1,": {row(2), row(1)},
	} {
		s.Store(t, env.Stream, messages...)
		testkit.CheckOracle(t, reason, func(t testing.TB) { testkit.AllStored(t, time.Hour, s.URL, s.NATS, env.Stream, s.Table) })
		testkit.CheckOracle(t, `has the messages "\d \d", want "1 2 3"`, func(t testing.TB) { env.NewParking(t, s.URL, s.NATS).WantEvents("a", "1 2 3") })
	}
}

func TestOracleOfASystemFails(t *testing.T) {
	s := planted.New(t)
	s.CheckComparison(t, func(t testing.TB) {
		if report := s.Compare(t); !report.Clean() {
			t.Error(report)
		}
	})
}

func TestOracleAwaitAllFailsAfterAStandstill(t *testing.T) {
	s := planted.New(t)
	s.Store(t, env.Stream, planted.Row(1))
	testkit.CheckOracle(t, "no progress .* 2 left", func(t testing.TB) { s.AwaitAll(t, time.Millisecond) })
}
