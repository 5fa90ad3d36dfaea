// Package bridge runs tidegate's bridge inside a Go application, in place of the process `tidegate run`.
//
//	b, err := bridge.New(configuration, logger)
//	…
//	mux.Handle("/tidegate/", http.StripPrefix("/tidegate", b.Handler()))
//	err = b.Run(ctx)
//
// Each replica of the application can run a bridge with the same configuration. With a slot, one is active and the others stand by; with
// polling they share the work. One process can run several bridges, for several databases.
//
// A bridge opens no port, handles no signal, and changes nothing that is global. The package builds without cgo, but then refuses map
// features, which need H3.
//
// The package sets no memory limit. Its Prometheus client imports expvar, which adds /debug/vars to http.DefaultServeMux. If the
// configuration has a time_zone and the image has no zone files, import time/tzdata. With slot.on_lost: replay, a bridge needs space in
// TMPDIR. Run commands such as `tidegate recover` with the program of the release that the application imports.
package bridge

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// Bridge publishes the outboxes and tables of one database. Its methods are safe for concurrent use.
type Bridge struct {
	configuration string
	log           *slog.Logger
	running       atomic.Bool
	routes        atomic.Pointer[http.Handler]
	metrics       atomic.Pointer[prometheus.Registry] // nil while Run is not running
}

// New checks a configuration, and returns its bridge. It connects to no server. Its error is an *Error of KindConfiguration.
//
// configuration is the text of a tidegate.yaml. The keys log.* and http.listen have no effect here, and no TIDEGATE_* variable is read.
// What postgres.url leaves out comes from PGPASSWORD and the other variables of PostgreSQL, as in every client. Relative paths begin at the
// working directory. If log is nil, slog.Default() is used.
func New(configuration string, log *slog.Logger) (*Bridge, error) {
	if log == nil {
		log = slog.Default()
	}
	b := &Bridge{configuration: configuration, log: log}
	if _, err := b.load(); err != nil {
		return nil, exported(err)
	}
	b.serve(health.Stopped("Run has not been called"))
	return b, nil
}

func (b *Bridge) load() (*config.Config, error) {
	if strings.TrimSpace(b.configuration) == "" { // config.Load would look for a file
		return nil, &exitcode.Error{
			Code: exitcode.Usage, Err: errors.New("the configuration is empty"), Hint: "pass the text of a tidegate.yaml, which tidegate init writes",
		}
	}
	cfg, _, err := config.Load(config.Options{File: "configuration", Text: b.configuration, Environ: []string{}})
	return cfg, err
}

// Run publishes until ctx ends. It then waits for the messages in flight, stores its position, closes its connections, and returns nil.
//
// Run waits for as long as waiting can help, such as while a server is down. So every error needs a person, and is an *Error. Do not ignore
// it: nothing is published any more, and a slot retains WAL.
//
// After Run has returned, it can be called again. That is like a new start of `tidegate run`: files with secrets are read again, and the
// metrics begin at zero.
func (b *Bridge) Run(ctx context.Context) error {
	if !b.running.CompareAndSwap(false, true) {
		return &Error{Kind: KindConfiguration, Err: errors.New("this bridge is running already"), Hint: "for a standby, make another one with New"}
	}
	defer b.running.Store(false)
	err := exported(b.run(ctx))
	why := "the application has stopped the bridge"
	if failed, ok := errors.AsType[*Error](err); ok { // The cause may name a row, and the routes need no login.
		why = "Run has returned an error; what to do: " + cmp.Or(failed.Hint, "read it in the application's log")
	}
	b.serve(health.Stopped(why))
	return err
}

func (b *Bridge) run(ctx context.Context) error {
	cfg, err := b.load()
	if err != nil {
		return err
	}
	r, err := service.New(cfg, b.log)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	b.serve(r.Routes(ctx))
	b.metrics.Store(r.Resources.Metrics.Registry)
	defer b.metrics.Store(nil)
	return cfg.Supervise(ctx, r.Publish)
}

func (b *Bridge) serve(routes http.Handler) { b.routes.Store(&routes) }

// Handler answers /metrics, /livez, /readyz and /status, as `tidegate run` does. It asks for no credentials, so serve it on an internal port.
// While Run is not running, all but /livez answer with status 503 and the reason.
//
// Do not make /readyz the readiness probe of the application, unless that should stop serving while NATS is down.
func (b *Bridge) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*b.routes.Load()).ServeHTTP(w, r) })
}
