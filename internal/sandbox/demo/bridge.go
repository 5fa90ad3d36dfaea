package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/httpclient"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// Bridge runs the bridge until ctx ends, and then shuts it down cleanly.
type Bridge func(ctx context.Context, cfg *config.Config, log *slog.Logger) error

const (
	source       = "demo"
	stream       = "OUTBOX"
	pollInterval = 20 * time.Millisecond
	readyTimeout = time.Minute
	stopTimeout  = 30 * time.Second
)

// settings is the bridge's configuration file. It holds what differs from the defaults.
const settings = `# The configuration of the demo's bridge.
source: {name: %s, kind: %s}
postgres: {url: %q}
slot: {name: tidegate_demo, publication: tidegate_demo, verify_interval: 1s}
monitor: {interval: 2s}
streams:
  - name: OUTBOX
%soutboxes:
  - table: public.outbox
    stream: OUTBOX
    subject: "outbox.{aggregate_type}.{aggregate_id}"
  - table: public.feature_outbox
    kind: feature
    stream: OUTBOX
    subject: "geo.features.{event_type}.{h3}"
    feature: {table: public.features}
    tiles: {zooms: [12, 14]}
nats: {url: %q}
http: {listen: "127.0.0.1:%d"}
`

// configure writes the configuration, with a source.kind, into the folder and reads it as "tidegate run" would, but ignores
// environment variables. layer is layerSettings, or empty. Polling ignores layer.
func (e *environment) configure(kind, layer string) (*config.Config, error) {
	port, err := pgcluster.FreePort()
	if err != nil {
		return nil, err
	}
	file := filepath.Join(e.dir, "tidegate.yaml")
	if kind == "poll" {
		layer = ""
	}
	text := fmt.Sprintf(settings, source, cmp.Or(kind, "wal"), e.postgres.URL(database), layer, e.natsURL, port)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return nil, fmt.Errorf("write the bridge's configuration: %w", err)
	}
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		return nil, fmt.Errorf("read the bridge's configuration: %w", err)
	}
	return cfg, nil
}

// running is a running bridge.
type running struct {
	cfg    *config.Config
	cancel context.CancelFunc
	ended  chan struct{}
	err    error // valid once ended
	log    *os.File
}

// startBridge starts the bridge and returns once it is ready. The bridge does not stop when ctx ends.
func (e *environment) startBridge(ctx context.Context, kind string, bridge Bridge) (*running, error) {
	cfg, err := e.configure(kind, layerSettings)
	if err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(e.dir, "bridge.log"))
	if err != nil {
		return nil, fmt.Errorf("create the bridge's log: %w", err)
	}
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	r := &running{cfg: cfg, cancel: cancel, ended: make(chan struct{}), log: log}
	go func() {
		defer close(r.ended)
		r.err = bridge(own, cfg, slog.New(slog.NewTextHandler(log, nil)))
	}()
	if err := r.waitReady(ctx, "http://"+cfg.HTTP.Listen+"/readyz"); err != nil {
		return nil, errors.Join(err, r.stop())
	}
	return r, nil
}

func (r *running) waitReady(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	return poll(ctx, "wait for the bridge to be ready", func() (bool, error) {
		select {
		case <-r.ended:
			return false, errEnded
		default:
		}
		return answersOK(ctx, url), nil
	})
}

func answersOK(ctx context.Context, url string) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return false
	}
	response, err := httpclient.Default.Do(request)
	if err != nil {
		return false // not listening yet
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

var errEnded = errors.New("the bridge stopped unexpectedly")

// stop shuts the bridge down cleanly and returns its error.
func (r *running) stop() error {
	r.cancel()
	defer r.log.Close()
	timer := time.NewTimer(stopTimeout)
	defer timer.Stop()
	select {
	case <-r.ended:
	case <-timer.C:
		return errors.New("stop the bridge: still running after " + stopTimeout.String())
	}
	if r.err != nil && !errors.Is(r.err, context.Canceled) {
		return fmt.Errorf("the bridge failed: %w", r.err)
	}
	return nil
}

// poll calls done until it returns true or an error.
func poll(ctx context.Context, what string, done func() (bool, error)) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		if yes, err := done(); yes || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", what, ctx.Err())
		}
	}
}
