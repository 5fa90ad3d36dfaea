package bridge_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMetricsJoinTheRegistryOfTheApplication(t *testing.T) {
	s := newSystem(t, env.Slot)
	b := newBridge(t, s.Config)
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), b.Collector())
	isActive := func() bool {
		w := httptest.NewRecorder()
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{Registry: registry}).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		if w.Code != http.StatusOK {
			t.Fatal(w.Body)
		}
		return strings.Contains(w.Body.String(), "\ntidegate_active 1")
	}
	for range 2 {
		if isActive() {
			t.Error("a bridge that does not run has metrics")
		}
		stop := start(t, b)
		testkit.Eventually(t, time.Minute, isActive, "the registry lacks the bridge's metrics")
		if _, own := get(b, "/metrics"); !strings.Contains(own, "go_goroutines") {
			t.Error("/metrics lacks the metrics of the process")
		}
		stop()
	}
}
