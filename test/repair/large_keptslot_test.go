//go:build large

package repair_test

import (
	"os"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// BenchmarkRecoverBeforeAFullSlot deletes a small stream while the slot holds many rows, ROWS of them. Each program recovers a source of its
// own. PROGRAM takes the place of the last release.
func BenchmarkRecoverBeforeAFullSlot(b *testing.B) {
	rows := int(numberFromEnv(b, "ROWS", 1_000_000))
	var release *testkit.Program
	if path := os.Getenv("PROGRAM"); path != "" {
		release = testkit.ProgramAt(b, path)
	} else {
		release = lastRelease(b)
	}
	for range numberFromEnv(b, "ROUNDS", 2) {
		b.Run("today", func(b *testing.B) { recoverBeforeAFullSlot(b, testkit.PlainBinary(b), rows) })
		b.Run("release", func(b *testing.B) { recoverBeforeAFullSlot(b, release, rows) })
	}
}

// recoverBeforeAFullSlot reports the time of the command, and the time until a bridge has stored whatever the command has left to it.
func recoverBeforeAFullSlot(b *testing.B, program *testkit.Program, rows int) {
	const lost, perTransaction = 10_000, 1000
	s := env.New(b, env.Options{Program: program})
	write := func(rows int) {
		for ; rows > 0; rows -= perTransaction {
			testkit.Exec(b, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
				SELECT 'order', ($2 + n) % 10000, 'e', jsonb_build_object('n', n) FROM generate_series(1, $1) n`, min(rows, perTransaction), rows)
		}
	}
	bridge := s.Start(b)
	write(lost)
	s.AwaitConfirmed(b, time.Minute)
	env.Stop(b, bridge)
	if err := s.JS.DeleteStream(b.Context(), env.Stream); err != nil {
		b.Fatal(err)
	}
	write(rows)
	testkit.Exec(b, s.URL, "VACUUM ANALYZE outbox")

	began := time.Now()
	p := program.Start(b, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config})
	peak := peakMemory(p)
	took := time.Since(began)
	if code := p.Wait(b, time.Second); code != 0 {
		b.Fatalf("recover exited with code %d:\n%s", code, p.Log())
	}
	if stored(s) < uint64(lost+rows) {
		s.Start(b)
		s.AwaitAll(b, time.Minute)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took.Seconds(), "s")
	b.ReportMetric(time.Since(began).Seconds(), "s-until-all-stored")
	b.ReportMetric(float64(peak>>20), "MiB")
	wantEachRowOnce(b, s)
}
