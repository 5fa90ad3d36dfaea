package testkit_test

import (
	"strings"
	"testing"
	"time"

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
