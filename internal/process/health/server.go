package health

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Server answers /metrics, /livez, /readyz and /status.
type Server struct {
	listener net.Listener
	http     *http.Server

	mu   sync.Mutex
	open []net.Conn // the oldest first
}

// Limits on what clients can use of the process, whose memory is meant for rows.
const (
	maxConnections = 64
	readTimeout    = 5 * time.Second
	writeTimeout   = 30 * time.Second
	idleTimeout    = 2 * time.Minute // longer than a scrape interval
	maxHeaderBytes = 16 << 10
)

// Routes returns the handler for /metrics, /livez, /readyz and /status. status returns the response of /status. It is called concurrently.
func Routes(registry *prometheus.Registry, health *Health, status func() any) http.Handler {
	mux := http.NewServeMux()
	process := prometheus.NewRegistry()
	process.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux.Handle("GET /metrics", promhttp.HandlerFor(prometheus.Gatherers{registry, process}, promhttp.HandlerOpts{Registry: process}))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, health.Alive(), map[string]bool{"alive": health.Alive()})
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		r := health.Readiness()
		answer(w, r.Ready, r)
	})
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) { answer(w, true, status()) })
	return mux
}

// Stopped returns the handler that stands in for Routes while a bridge does not run in a process that lives on. Only /livez succeeds, so a
// scrape fails as it does when a process has ended.
func Stopped(why string) http.Handler {
	r := Readiness{Role: RoleStopped, Problems: []Problem{{What: ProblemSession, Why: why, Since: time.Now()}}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { answer(w, true, map[string]bool{"alive": true}) })
	for _, route := range []string{"GET /metrics", "GET /readyz", "GET /status"} {
		mux.HandleFunc(route, func(w http.ResponseWriter, _ *http.Request) { answer(w, false, r) })
	}
	return mux
}

// Listen opens the address at once, so that a port in use is an error at the start, and not a missing scrape later.
func Listen(address string, routes http.Handler) (*Server, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen for metrics and health: %w", err)
	}
	s := &Server{listener: l}
	s.http = &http.Server{
		Handler: routes, ConnState: s.limit,
		ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
	}
	if at, ok := l.Addr().(*net.TCPAddr); ok && at.IP.IsLoopback() {
		name, _, _ := net.SplitHostPort(address) // valid, because Listen has parsed it
		s.http.Handler = localOnly(routes, name)
	}
	return s, nil
}

// limit closes the oldest connection when there are more than maxConnections. A probe is therefore answered however many
// connections a client holds open.
func (s *Server) limit(c net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch state {
	case http.StateNew:
		if s.open = append(s.open, c); len(s.open) > maxConnections {
			s.open[0].Close()
			s.open = s.open[1:]
		}
	case http.StateClosed:
		s.open = slices.DeleteFunc(s.open, func(other net.Conn) bool { return other == c })
	}
}

// localOnly refuses requests whose Host header is a name other than localhost or the configured name. A browser sends another
// name if a web page resolves its own name to this machine (DNS rebinding). The page could then read the response.
func localOnly(next http.Handler, name string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		if _, err := netip.ParseAddr(host); err != nil && !slices.Contains([]string{"", "localhost", name}, host) {
			http.Error(w, "host not allowed: use localhost or an IP address", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func answer(w http.ResponseWriter, ok bool, body any) {
	w.Header().Set("Content-Type", "application/json")
	if !ok {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	// An error means that the client has disconnected.
	_ = json.NewEncoder(w).Encode(body)
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Serve answers requests until ctx ends.
func (s *Server) Serve(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- s.http.Serve(s.listener) }()
	select {
	case err := <-done:
		return fmt.Errorf("serve metrics and health: %w", err)
	case <-ctx.Done():
	}
	// A scrape in progress gets a second to finish.
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	err := s.http.Shutdown(grace)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.http.Close()
	}
	if ended := <-done; !errors.Is(ended, http.ErrServerClosed) {
		err = errors.Join(err, ended)
	}
	return err
}
