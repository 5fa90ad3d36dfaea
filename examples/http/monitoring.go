package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/inbox/inboxprom"
)

// serveMonitoring serves /metrics, /healthz and /readyz until stop is called.
func serveMonitoring(ctx context.Context, address string, consumer *inbox.Consumer, pauses *pauser) (stop func(), err error) {
	progress := consumer.Progress()
	waiting := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "inbox_http_waiting", Help: "1 while events wait for the application.",
		ConstLabels: prometheus.Labels{"consumer": progress.Name, "stream": progress.Stream},
	}, func() float64 {
		if pauses.waitingFor() != "" {
			return 1
		}
		return 0
	})
	registry := prometheus.NewRegistry()
	if err := errors.Join(registry.Register(waiting), registry.Register(inboxprom.NewCollector(consumer))); err != nil {
		return nil, err
	}
	routes := http.NewServeMux()
	routes.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	routes.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	routes.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		problem := consumer.Stats().Problem
		if reason := pauses.waitingFor(); reason != "" {
			problem = "waiting for the application: " + reason
		}
		if problem != "" {
			http.Error(w, problem, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("open -listen: %w", err)
	}
	pauses.log.Info("listening", "address", listener.Addr().String())
	server := &http.Server{Handler: routes, ReadHeaderTimeout: 10 * time.Second}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			pauses.log.Error("metrics are no longer served", "error", err)
		}
	})
	return func() {
		server.Close()
		serving.Wait()
	}, nil
}
