//go:build large

package repair_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const released = "../../bin/released/70b98081/tidegate"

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
		{"0.3.0", testkit.ProgramAt(b, released), []string{"recover", "--yes"}},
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

// BenchmarkRecoverAStream copies a large outbox at a first start. Then it deletes the stream, and lets each program restore it for at most a minute.
func BenchmarkRecoverAStream(b *testing.B) {
	const rows, limit = 1_000_000, time.Minute
	s := env.New(b, env.Options{Config: env.Config + "slot: {snapshot: publish}\n"})
	testkit.Exec(b, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', n % 10000, 'e', jsonb_build_object('n', n) FROM generate_series(1, $1) n`, rows)
	testkit.Exec(b, s.URL, "VACUUM ANALYZE outbox")
	began := time.Now()
	bridge := s.Start(b)
	bridge.WaitLog(b, 10*time.Minute, "initial copy complete")
	fmt.Printf("%-16s %5.1f s %6.0f rows/s %4d MiB\n", "first start", time.Since(began).Seconds(), rows/time.Since(began).Seconds(), bridge.PeakMemory(b)>>20)
	env.Stop(b, bridge)
	for i, program := range []*testkit.Program{s.Program, s.Program, testkit.ProgramAt(b, released)} {
		if err := s.JS.DeleteStream(b.Context(), env.Stream); err != nil {
			b.Fatal(err)
		}
		name, began := "recover --yes", time.Now()
		p := program.Start(b, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config})
		if i == 2 {
			name = "0.3.0"
			defer time.AfterFunc(limit, func() { _ = syscall.Kill(p.PID(), syscall.SIGKILL) }).Stop()
		}
		peak := peakMemory(p)
		took := time.Since(began).Seconds()
		restored, _ := s.Stored()
		if i < 2 && (p.Wait(b, time.Second) != 0 || restored != rows) {
			b.Fatalf("%d rows were restored:\n%s", restored, p.Log())
		}
		fmt.Printf("%-16s %5.1f s %6.0f rows/s %4d MiB\n", name, took, float64(restored)/took, peak>>20)
	}
}
