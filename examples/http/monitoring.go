package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tidegate-cdc/tidegate/inbox/inboxprom"
	"github.com/tidegate-cdc/tidegate/internal/deliver"
)

// serveMonitoring serves /metrics, /healthz and /readyz until stop is called.
func serveMonitoring(ctx context.Context, address string, delivery *deliver.Delivery, log *slog.Logger) (stop func(), err error) {
	consumer := delivery.Consumer
	progress := consumer.Progress()
	waiting := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "inbox_http_waiting", Help: "1 while events wait for the application.",
		ConstLabels: prometheus.Labels{"consumer": progress.Name, "stream": progress.Stream},
	}, func() float64 {
		if delivery.Waiting().Cause != "" {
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
		if reason := delivery.Waiting().Reason; reason != "" {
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
	log.Info("listening", "address", listener.Addr().String())
	server := &http.Server{Handler: routes, ReadHeaderTimeout: 10 * time.Second}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Error("metrics are no longer served", "error", err)
		}
	})
	return func() {
		server.Close()
		serving.Wait()
	}, nil
}
