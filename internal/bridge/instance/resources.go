// Package instance holds what a running bridge needs with a slot and with polling alike: its connections, metrics and health, and the
// step that turns rows into messages.
package instance

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/internal/accounting/tally"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/bridge/permissions"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Resources holds what outlives a session: the source, the connections, metrics and health.
type Resources struct {
	Source *source.Source
	// Config and Log are those of Source.
	Config *config.Config
	Log    *slog.Logger
	// ForCommand is set if the bridge works for an operator's command, and not as a service.
	ForCommand bool

	// Conn is nil before DialNATS, and after CloseRefused has closed it.
	Conn *publish.Conn
	// dialed is the latest Conn, for other goroutines. It may be closed.
	dialed atomic.Pointer[publish.Conn]
	// jetStreamFault holds a natsfault.Fault.
	jetStreamFault atomic.Value
	// retireConn keeps Conn from updating Link any longer.
	retireConn  func()
	Checkpoints *publish.Checkpoints
	// Bucket is the KV bucket of parked rows.
	Bucket *publish.Stream
	Link   *liveness.Link
	Stall  *liveness.StallDetector

	Health      *health.Health
	Permissions *permissions.Watcher
	Metrics     *metrics.Metrics
	Stats       *metrics.Stats
	Parked      atomic.Pointer[ParkedStats]
	// Copying is true until the active bridge has stored all rows that are older than the slot.
	Copying atomic.Bool
	// Adding names the added outboxes whose older rows the session is copying. It may be nil.
	Adding atomic.Pointer[[]string]
	// DuplicateWait is nil unless rows of the session wait for a stream's duplicate window.
	DuplicateWait atomic.Pointer[DuplicateWait]
	// OwesComparison is true while a gap is open because a replay has not compared the older rows.
	OwesComparison atomic.Bool
	// Tally counts the stored rows for verification.
	Tally *tally.Tally
	// Began is called when a session begins to publish.
	Began func()
	// HasRun is set if a session has begun to publish, or to stand by, since the last error.
	HasRun atomic.Bool

	Guard *owner.Guard
	// Server is the PostgreSQL server that the last start has found.
	Server owner.Server
	// refused notes when this process last found the source published from another server.
	refused owner.Contest
	contest *contest
	damage  *damage
	layers  *layers

	Pool   inflight.Pool
	hasGap atomic.Bool
}

// NewResources returns the resources of a source. Nothing is connected yet.
func NewResources(src *source.Source) *Resources {
	r := &Resources{
		Source:  src,
		Config:  src.Config,
		Log:     src.Log,
		Link:    liveness.NewLink(),
		Stall:   liveness.NewStallDetector(),
		Stats:   metrics.NewStats(),
		Tally:   &tally.Tally{},
		Began:   func() {},
		Guard:   src.NewGuard(),
		contest: &contest{},
		damage:  &damage{byKey: map[string]*kvrecord.DamagedError{}},
		layers:  &layers{byTable: map[string]*layer{}},
		Health:  health.NewHealth(src.Config.HTTP.ReadyGrace),
		Metrics: metrics.New(src.Config.Slot.Name),
	}
	r.Permissions = permissions.NewWatcher(r.Health, r.Log)
	r.Metrics.Registry.MustRegister(r.Health.Collector(), health.ConnectionFaults(r.ConnectionFaults))
	r.Parked.Store(&ParkedStats{})
	return r
}

// Fork returns resources for another poller of the same session. The streams must be open. The result has a Source of its own, because a route
// cannot be used by two goroutines. Pool, Parked, Server and the flags begin empty, and all else is shared.
func (r *Resources) Fork() (*Resources, error) {
	src, err := source.New(r.Config, r.Log)
	if err != nil {
		return nil, err
	}
	src.Crashes = r.Source.Crashes
	for i, o := range src.Outboxes {
		o.Stream = r.Source.Outboxes[i].Stream
	}
	return &Resources{
		Source: src, Config: src.Config, Log: src.Log, Conn: r.Conn, Checkpoints: r.Checkpoints, Bucket: r.Bucket, Link: r.Link, Stall: r.Stall,
		Health: r.Health, Metrics: r.Metrics, Stats: r.Stats, Tally: r.Tally, Began: r.Began, Guard: r.Guard, contest: r.contest, damage: r.damage,
		layers: r.layers, Permissions: r.Permissions,
	}, nil
}

// AddInFlight adds to the rows and bytes that pollers are sending.
func (r *Resources) AddInFlight(rows int, bytes int64) {
	r.Metrics.RowsInFlight.Add(float64(rows))
	r.Metrics.BytesInFlight.Add(float64(bytes))
	r.Stats.AddInFlight(rows, bytes)
}

// ConnectionFaults returns why the instance cannot connect to each server. It is safe for concurrent use. "" means that no fault is known.
func (r *Resources) ConnectionFaults() (postgres, nats login.Fault) {
	postgres, nats = r.Config.ConnectionFaults()
	link := r.Link.State()
	switch {
	case !link.IsOutage():
		nats = ""
	case link.Reconnecting:
		nats = cmp.Or(nats, login.Unavailable)
	}
	return postgres, nats
}

// Close closes the connection to NATS.
func (r *Resources) Close() {
	if r.Conn != nil {
		r.Conn.Close()
	}
}

// readLimits reads the current limits. If NATS does not answer it returns known.
func (r *Resources) readLimits(ctx context.Context, known inflight.Limits) inflight.Limits {
	now, err := known.Stream.Reopen(ctx)
	if err != nil {
		return known
	}
	return inflight.Limits{Stream: now, MaxPayload: r.Conn.MaxPayload()}
}
