// Package relay runs the sessions of a source one after another, and decides which errors end the bridge. Packages start and poller make
// each attempt.
package relay

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Relay publishes the outboxes of one source.
type Relay struct {
	Resources *instance.Resources

	// Only one of these is used, as source.kind says.
	withSlot *start.Starter
	polling  *poller.Starter

	// postgresFault holds the errorpolicy.PostgresFault of the last session.
	postgresFault atomic.Value
	// natsFault holds the natsfault.Of the last session.
	natsFault atomic.Value
}

// New returns the relay for a configuration that config.Load has validated. Nothing is connected yet.
func New(cfg *config.Config, log *slog.Logger) (*Relay, error) {
	src, err := source.New(cfg, log)
	if err != nil {
		return nil, err
	}
	res := instance.NewResources(src)
	res.WatchSilence()
	res.Began = func() { res.HasRun.Store(true) }
	return &Relay{Resources: res, withSlot: start.New(res), polling: poller.NewStarter(res)}, nil
}

// Observe has the sessions with a slot reported to o.
func (r *Relay) Observe(o start.Observer) { r.withSlot.Observer = o }

// OnBegan has do called whenever a session begins to publish.
func (r *Relay) OnBegan(do func()) {
	before := r.Resources.Began
	r.Resources.Began = func() {
		before()
		do()
	}
}

// SetReplay has the relay replace a slot that was lost or dropped. It creates a slot of the same name, publishes from its
// snapshot the rows that the streams lack, with Tidegate-Late: replay, and continues from there, or returns nil. Until all of
// these rows are stored no other instance takes over the source, even if this process ends.
func (r *Relay) SetReplay(o *oldrows.ReplayOptions) {
	r.Resources.ForCommand = true
	r.withSlot.Replay = o
}

// MayReplaceSlot reports whether the relay replaces a lost slot.
func (r *Relay) MayReplaceSlot() bool { return r.withSlot.MayReplaceSlot() }

// NATSFault returns the fault that the error of the last session shows, if that came from NATS. It is safe for concurrent use.
func (r *Relay) NATSFault() natsfault.Fault {
	fault, _ := r.natsFault.Load().(natsfault.Fault)
	return fault
}

// PostgresFault returns the errorpolicy.PostgresFault of the last session. It is safe for concurrent use.
func (r *Relay) PostgresFault() string {
	fault, _ := r.postgresFault.Load().(string)
	return fault
}

// RunSessions publishes until ctx ends or an error is permanent. After a clean stop it returns nil. Permanent errors are *exitcode.Error.
func (r *Relay) RunSessions(ctx context.Context) error {
	watchPermissions := func(ctx context.Context) { r.Resources.Permissions.Run(ctx, r.Resources.Source.TryNATS) }
	watchers := []func(context.Context){watchPermissions}
	if !r.Resources.Config.IgnoresStalls {
		watchers = append(watchers, r.Resources.Stall.Watch)
	}
	// Stall detection goes on during the shutdown, which still sends messages.
	defer retry.InBackground(context.WithoutCancel(ctx), watchers...)()
	return r.retrySessions(ctx)
}

// RunOnce is RunSessions for a command: it fails if another instance is replaying, instead of standing by.
func (r *Relay) RunOnce(ctx context.Context) error {
	r.Resources.ForCommand = true
	return r.RunSessions(ctx)
}

// Replay runs a relay with SetReplay, for the configuration of src, until the replay has ended. lock is the start lock if the caller holds
// it, and otherwise slotlock.None. It ends with the first attempt. Replay fails if the relay cannot go on: see package standstill.
func Replay(ctx context.Context, src *source.Source, o *oldrows.ReplayOptions, lock *slotlock.Lock) error {
	r, err := New(src.Config, src.Log)
	if err != nil {
		return err
	}
	r.SetReplay(o)
	r.withSlot.Lock = lock
	return r.runUnlessStopped(ctx, o)
}

// attempt starts one session, and returns why it has ended.
func (r *Relay) attempt(ctx context.Context) error {
	r.Resources.Permissions.Attempting()
	if r.Resources.Source.Polls() {
		return r.polling.Run(ctx)
	}
	return r.withSlot.Run(ctx)
}
