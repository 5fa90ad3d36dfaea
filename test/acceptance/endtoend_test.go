package acceptance_test

import (
	"testing"
	"time"

	env "github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// `make test-nocgo` also runs this test, and no other of the package.
func TestRowsArriveOnceFromEndToEnd(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Mode: mode})
			p := s.Start(t)
			writer := load.Write(t, s.URL, 100, 1)
			s.AwaitStored(t, 200)
			env.Stop(t, p)
			p = s.Start(t)
			s.AwaitStored(t, uint64(s.Rows(t))+100)
			writer.End()
			s.AwaitAll(t, time.Minute)
			if !mode.Polls() {
				s.AwaitConfirmed(t, time.Minute)
			}
			env.Stop(t, p)
			if report := s.Compare(t); !report.Clean() {
				t.Error(report)
			}
		})
	}
}
