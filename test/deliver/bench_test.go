//go:build upgrade

package deliver_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// workload is a backlog, and how the application answers it.
type workload struct {
	name               string
	aggregates, events int
	latency            time.Duration
	// failing is the number of aggregates whose events get 500.
	failing int
	// limit is the requests in a second that nginx allows, or 0.
	limit int
	burst int
	flags []string
}

// BenchmarkRate delivers each backlog with the command and with that of the last release, in turn. It reports the slowest of three rounds.
func BenchmarkRate(b *testing.B) {
	for _, w := range []workload{
		{name: "healthy", aggregates: 1000, events: 30_000},
		{name: "healthy-one-aggregate", aggregates: 1, events: 10_000},
		{name: "healthy-10ms", aggregates: 1000, events: 4000, latency: 10 * time.Millisecond},
		{name: "healthy-100ms-64-workers", aggregates: 1000, events: 4000, latency: 100 * time.Millisecond, flags: []string{"--workers", "64"}},
		{name: "failing", aggregates: 1000, events: 30_000, failing: 50},
		{name: "limit-10", aggregates: 100, events: 200, limit: 10},
		{name: "limit-200", aggregates: 1000, events: 3000, limit: 200, burst: 2},
	} {
		b.Run(w.name, func(b *testing.B) {
			rates := map[string][]float64{}
			for range 3 {
				rates["command"] = append(rates["command"], w.measure(b, func(s *system) *testkit.Process { return s.start(w.flags...) }))
				rates["release"] = append(rates["release"], w.measure(b, func(s *system) *testkit.Process { return s.startReleased(testkit.LastRelease(b), w.flags...) }))
			}
			b.Logf("%.1f", rates["command"])
			b.Logf("%.1f for the release", rates["release"])
			b.ReportMetric(slices.Min(rates["command"]), "events/s")
			b.ReportMetric(slices.Min(rates["release"]), "release-events/s")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// measure returns the accepted events in a second, for at most 20 s. PostgreSQL syncs its commits.
func (w workload) measure(b *testing.B, start func(*system) *testkit.Process) float64 {
	s := newSystemIn(b, testkit.Postgres(b, testkit.Conf("fsync", "on")).URL("postgres"))
	if w.limit > 0 {
		zone := fmt.Sprintf("limit_req_zone $binary_remote_addr zone=all:1m rate=%dr/s;", w.limit)
		burst := ""
		if w.burst > 0 {
			burst = fmt.Sprintf("burst=%d nodelay", w.burst)
		}
		route := "location / { limit_req zone=all " + burst + "; limit_req_status 429; proxy_pass http://" + s.app.address + "; }"
		s.to = "http://" + testkit.Nginx(b, zone, route) + "/events"
	}
	s.app.behave(http.StatusNoContent, func(e event, _ *http.Request) int {
		if w.latency > 0 {
			<-time.After(w.latency)
		}
		if strings.HasPrefix(e.aggregate, "bad") {
			return http.StatusInternalServerError
		}
		return http.StatusNoContent
	})
	rounds := w.events / w.aggregates
	s.publish(slices.Repeat(append(numbered("bad", w.failing), numbered("a", w.aggregates-w.failing)...), rounds)...)

	p := start(s)
	defer p.Kill(b)
	s.until("an event takes effect", func() bool { return s.app.effectCount() > 0 })
	began := time.Now()
	s.until("all events take effect", func() bool {
		return s.app.effectCount() == rounds*(w.aggregates-w.failing) || time.Since(began) > 20*time.Second
	})

	s.app.mu.Lock()
	defer s.app.mu.Unlock()
	return float64(len(s.app.applied)-1) / s.app.last.Sub(s.app.first).Seconds()
}

// BenchmarkMemory reports the most memory that the command needs beside a million waiting events, in each state of the application.
func BenchmarkMemory(b *testing.B) {
	s := newSystem(b)
	s.publish(numbered("a", 1_000_000)...)
	p := s.start()

	s.app.behave(http.StatusServiceUnavailable, always(http.StatusServiceUnavailable))
	s.untilCount(1, "SELECT count(waits_for) FROM tidegate_inbox.reader")
	s.app.behave(http.StatusNoContent, always(http.StatusInternalServerError))
	p.WaitLog(b, 5*time.Minute, "too many parked events")
	s.app.behave(http.StatusNoContent, nil)
	s.awaitAll()

	p.Signal(b, syscall.SIGTERM)
	b.ReportMetric(float64(p.WaitPeakMemory(b, patience))/(1<<20), "MiB")
	b.ReportMetric(0, "ns/op")
}
