//go:build large

package repair_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// BenchmarkRecoverAGap drops the slot of a large outbox again and again, and lets each command in turn publish the rows of the outage.
func BenchmarkRecoverAGap(b *testing.B) {
	const rows, gap, batch, rounds = 2_000_000, 1000, 100_000, 3
	s := env.New(b, env.Options{})
	insert := func(n int) {
		testkit.Exec(b, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
			SELECT 'order', n % 10000, 'e', jsonb_build_object('n', n) FROM generate_series(1, $1) n`, n)
	}
	bridge := s.Start(b)
	for range rows / batch {
		insert(batch)
	}
	s.AwaitAll(b, 10*time.Minute)
	commands := []struct {
		name    string
		program *testkit.Program
		args    []string
	}{
		{"8e3129e8 replay", testkit.ProgramAt(b, "../../bin/released/8e3129e8/tidegate"), []string{"replay"}},
		{"replay", s.Program, []string{"replay"}},
		{"recover --yes", s.Program, []string{"recover", "--yes"}},
	}
	for range rounds {
		for _, c := range commands {
			env.Stop(b, bridge)
			testkit.DropSlots(b, s.URL)
			insert(gap)
			before, _ := s.Stored()
			began := time.Now()
			p := c.program.Start(b, testkit.Call{Args: c.args, Config: s.Config})
			peak := peakMemory(p)
			code, took := p.Wait(b, time.Second), time.Since(began)
			if after, _ := s.Stored(); code != 0 || after-before != gap {
				b.Fatalf("%s ended with %d, and published %d rows:\n%s", c.name, code, after-before, p.Log())
			}
			fmt.Printf("%-16s %5.1f s %4d MiB\n", c.name, took.Seconds(), peak>>20)
			bridge = s.Start(b)
			s.AwaitConfirmed(b, time.Minute)
		}
	}
}
