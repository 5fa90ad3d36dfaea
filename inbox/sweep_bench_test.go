package inbox_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// BenchmarkTwoSubjects measures the CPU time of nats-server while an inbox with two subjects reads half of a backlog of small messages.
// The builds of bench/consumer that CONSUMERS lists run in turn. `make bench-subjects` runs it.
func BenchmarkTwoSubjects(b *testing.B) {
	const rounds, events = 7, 10_000
	programs := strings.Fields(os.Getenv("CONSUMERS"))
	if len(programs) == 0 {
		b.Fatal("CONSUMERS names no program: run make bench-subjects")
	}
	server := testkit.NATS(b)
	e := &env{js: server.JetStream(b)}
	e.createStream(b, jetstream.StreamConfig{})
	for n := range 2 * events {
		m := message(fmt.Sprint(n), 1)
		m.Subject = fmt.Sprintf("outbox.%s.%d", []string{"order", "user", "invoice", "parcel"}[n%4], n)
		if _, err := e.js.PublishMsg(b.Context(), m); err != nil {
			b.Fatal(err)
		}
	}
	pg := testkit.Postgres(b)
	micros := make([][]float64, len(programs))
	for range rounds {
		for i, program := range programs {
			url := pg.PlainDatabase(b)
			testkit.Exec(b, url, "CREATE TABLE effect (n bigserial PRIMARY KEY, instance int, id text, aggregate text, subject text, committed timestamptz)")
			before := cpuTime(b, server.PID())
			p := testkit.Command(b, nil, program, "-postgres", url, "-nats", server.URL(), "-subject", "outbox.order.* outbox.invoice.*")
			conn := testkit.Connect(b, url)
			testkit.Drain(b, time.Minute, func() int {
				var applied int
				if err := conn.QueryRow(b.Context(), "SELECT coalesce(max(n), 0) FROM effect").Scan(&applied); err != nil {
					b.Fatal(err)
				}
				return events - applied
			}, "all events are applied")
			micros[i] = append(micros[i], float64((cpuTime(b, server.PID())-before).Microseconds())/events)
			p.Kill(b)
		}
	}
	for i, program := range programs {
		slices.Sort(micros[i])
		b.Logf("%.1f (%.1f to %.1f) µs of nats-server for an event: %s", micros[i][rounds/2], micros[i][0], micros[i][rounds-1], program)
	}
	b.ReportMetric(0, "ns/op")
}

// cpuTime returns how long the threads of a process have run.
func cpuTime(b *testing.B, pid int) (sum time.Duration) {
	b.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	if err != nil || len(threads) == 0 {
		b.Fatalf("find the threads of process %d: %v", pid, err)
	}
	for _, path := range threads {
		text, err := os.ReadFile(path)
		if err != nil {
			b.Fatal(err)
		}
		var ran time.Duration
		if _, err := fmt.Sscan(string(text), &ran); err != nil {
			b.Fatal(err)
		}
		sum += ran
	}
	return sum
}
