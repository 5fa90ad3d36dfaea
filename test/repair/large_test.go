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

func lastRelease(b testing.TB) *testkit.Program {
	return testkit.Released(b, testkit.LastRelease(b), "tidegate")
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
	for i, program := range []*testkit.Program{s.Program, s.Program, lastRelease(b)} {
		if err := s.JS.DeleteStream(b.Context(), env.Stream); err != nil {
			b.Fatal(err)
		}
		name, began := "recover --yes", time.Now()
		p := program.Start(b, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config})
		if i == 2 {
			name = "last release"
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
