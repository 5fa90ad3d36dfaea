// Package console serves a page that shows how a bridge is doing, which events it publishes, and which rows are parked. It runs with
// an operator's credentials, and works whether or not PostgreSQL, NATS and the bridge can be reached.
//
//	access.go  who may send requests
//	connections.go how many clients, and for how long
//	live.go    the stream of messages to open pages, which share one reader
//	status.go  the state of all parts
//	verdict.go what is wrong, and what to run
//	history.go the last hour of the charts
//	tail.go    the newest events, sampled
//	rate.go    the rate of rare events
//	api.go     single requests
package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path"
	"strings"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Options are the settings of a console.
type Options struct {
	Listen     string   // address of the page; port 0 chooses a free one
	Host       string   // a name, besides the address and localhost, by which browsers reach the page; required if Listen is not loopback
	Prefix     string   // path of the page behind a proxy, such as /tidegate
	Bridge     string   // address of the bridge's HTTP server; "": http.listen
	Version    string   // of the program
	Inboxes    []string // URLs of consumers' databases
	ReadOnly   bool     // parked rows cannot be retried or discarded
	NoPayloads bool     // bodies of events and values of rows are not shown
}

// Server serves the page.
type Server struct {
	Options
	config   *config.Config // as the operator wrote it
	src      *source.Source // with the inbox of operators
	listener net.Listener
	port     string
	token    string
	nats     link
	pages    pages
	readers  consumerReport
	work     sync.WaitGroup
}

// New listens, and connects to nothing. Errors are *exitcode.Error.
func New(cfg *config.Config, o Options) (*Server, error) {
	o.Bridge = cmp.Or(o.Bridge, cfg.HTTP.Listen)
	o.Prefix = strings.TrimSuffix(path.Clean("/"+o.Prefix), "/")
	own := *cfg
	own.NATS.InboxPrefix = natsuser.OperatorInbox(cfg.NATS.InboxPrefix)
	src, err := source.New(&own, slog.New(slog.DiscardHandler)) // the page shows problems
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", o.Listen)
	if err != nil {
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("listen for the console: %w", err), Hint: "choose another address with --listen"}
	}
	s := &Server{Options: o, config: cfg, src: src, listener: l, token: rand.Text(), nats: link{src: src}}
	s.readers.reader = consumers.Reader{Source: src, URLs: o.Inboxes}
	_, s.port, _ = net.SplitHostPort(l.Addr().String()) // a listener's address is valid
	if at, ok := l.Addr().(*net.TCPAddr); !(ok && at.IP.IsLoopback()) && o.Host == "" {
		l.Close()
		return nil, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("listen for the console at %s: other machines can reach this address", o.Listen),
			Hint: "listen at 127.0.0.1, or name the host in the browser's address with --host; the connection is not encrypted, so use a proxy with TLS",
		}
	}
	return s, nil
}

// URL returns the address of the page, with the token.
func (s *Server) URL() string {
	host := s.listener.Addr().String()
	if at, ok := s.listener.Addr().(*net.TCPAddr); ok && at.IP.IsUnspecified() {
		host = net.JoinHostPort("localhost", s.port)
	}
	return "http://" + host + s.Prefix + "/?token=" + s.token
}

// Serve answers requests and records the history until ctx ends.
func (s *Server) Serve(ctx context.Context) error {
	var open connections
	srv := &http.Server{
		Handler: s.allow(open.keep(s.routes())), ConnContext: open.accept, ConnState: open.changed, MaxHeaderBytes: 32 << 10,
		ReadHeaderTimeout: headerTimeout, ReadTimeout: arrivalTimeout, WriteTimeout: exchangeTimeout, IdleTimeout: idleTimeout,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
	}
	stop := context.AfterFunc(ctx, func() { srv.Close() })
	defer stop()
	sampling, stopSampling := context.WithCancel(ctx)
	s.work.Go(func() { every(sampling, idleEvery, func() { s.sampleIdle(sampling) }) })
	err := srv.Serve(s.listener)
	stopSampling()
	s.pages.close()
	s.work.Wait()
	s.nats.close()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

func (s *Server) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", serveFile)
	mux.HandleFunc("GET /api/live", s.live)
	for pattern, answer := range map[string]func(*http.Request) (any, error){
		"GET /api/event":       s.event,
		"GET /api/aggregate":   s.aggregate,
		"GET /api/explain":     s.explain,
		"GET /api/consumers":   s.consumers,
		"GET /api/parked":      s.parked,
		"GET /api/parked/{id}": s.parkedRow,
		"POST /api/parked":     s.resolve,
	} {
		mux.HandleFunc(pattern, inTurns(maxAnswering, answer))
	}
	mux.HandleFunc("POST /api/area", inTurns(1, s.area)) // an area takes many times its size
	mux.HandleFunc("POST /api/checks", s.checks)
	return mux
}
