package pipeline

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/lookup"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Resources holds what outlives a session: the source, the connections, metrics and health.
type Resources struct {
	*source.Source
	Conn         *publish.Conn
	Checkpoints  *publish.Checkpoints
	Bucket       *publish.Stream // the KV bucket of parked rows
	Link         *liveness.Link
	Stall        *liveness.StallDetector
	Drift        *drift.Monitor
	TableWatcher *drift.TableWatcher

	Health  *health.Health
	Metrics *metrics.Metrics
	Stats   *metrics.Stats
	Parked  atomic.Pointer[ParkedStats]
	Began   func() // called when a session begins to publish

	pool   inflight.Pool
	lookup *lookup.Lookup // nil if no outbox looks geometries up
}

// NewResources returns the resources of a source. Nothing is connected yet.
func NewResources(src *source.Source) *Resources {
	r := &Resources{
		Source: src, Link: liveness.NewLink(), Stall: liveness.NewStallDetector(), Drift: drift.New(src), Stats: metrics.NewStats(), Began: func() {},
		Health: health.NewHealth(src.Config.HTTP.ReadyGrace), Metrics: metrics.New(src.Config.Slot.Name), TableWatcher: drift.NewTableWatcher(src),
	}
	r.Parked.Store(&ParkedStats{})
	return r
}

// Fork returns resources for another session at the same time. It shares all but the source, because a route cannot be used by two
// sessions.
func (r *Resources) Fork() (*Resources, error) {
	src, err := source.New(r.Config, r.Log)
	if err != nil {
		return nil, err
	}
	for i, o := range src.Outboxes {
		o.Stream = r.Outboxes[i].Stream
	}
	return &Resources{
		Source: src, Conn: r.Conn, Checkpoints: r.Checkpoints, Bucket: r.Bucket, Link: r.Link, Stall: r.Stall, Drift: r.Drift,
		Health: r.Health, Metrics: r.Metrics, Stats: r.Stats, Began: r.Began,
	}, nil
}

// Close closes the connections.
func (r *Resources) Close() {
	if r.Conn != nil {
		r.Conn.Close()
	}
	if r.lookup != nil {
		r.lookup.Close()
	}
}

// SavePhase saves the phase of a start before the slot is created, so that an interrupted start is resumed and not mistaken
// for a dropped slot. cp is the checkpoint on which the start was decided, nil if there is none. It keeps the stream sequences at
// which an interrupted copy began. If another instance has written the checkpoint since, SavePhase fails.
func (r *Resources) SavePhase(ctx context.Context, cp *publish.Checkpoint, next StartMode, streams []*publish.Stream) error {
	if cp == nil {
		cp = &publish.Checkpoint{Source: r.Config.Source.Name, InitialFrom: map[string]publish.Mark{}, Streams: map[string]publish.Mark{}}
		for _, st := range streams {
			info, err := st.Info(ctx)
			if err != nil {
				return errorpolicy.FromNATS(err)
			}
			cp.InitialFrom[st.Name] = publish.Mark{Seq: info.Last}
			cp.Streams[st.Name] = publish.Mark{Seq: info.Last}
		}
	}
	cp.Phase, cp.WrittenAt = next.Phase(), time.Now()
	return errorpolicy.FromNATS(r.Checkpoints.Save(ctx, cp))
}

// readLimits reads the current limits. If NATS does not answer it returns known.
func (r *Resources) readLimits(ctx context.Context, known inflight.Limits) inflight.Limits {
	now, err := known.Stream.Reopen(ctx)
	if err != nil {
		return known
	}
	return inflight.Limits{Stream: now, MaxPayload: r.Conn.MaxPayload()}
}
