package bucket

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Room estimates how much of the bucket's max_bytes is used. Rows get three quarters. The rest is for requests, answers and new
// states of rows, without which no row could leave. Any goroutine may call its methods, but Refresh must not overlap with
// IsDue or another Refresh.
type Room struct {
	limit, used     atomic.Int64
	readAt, sweepAt time.Time
}

// How often the size is read of a bucket with a limit and of one without, and how often at most old entries are removed.
const (
	readLimited   = time.Second
	readUnlimited = 30 * time.Second
	sweepEvery    = 5 * time.Second
)

// Add counts bytes that are written to the bucket.
func (r *Room) Add(bytes int64) { r.used.Add(bytes) }

// IsFull reports whether no more rows may be parked, once pending bytes are stored too.
func (r *Room) IsFull(pending int64) bool { return r.exceeds(3, pending) }

// IsScarce reports whether more than a quarter would be used with m.
func (r *Room) IsScarce(m *event.Message) bool { return r.exceeds(1, SizeOf(m)) }

func (r *Room) exceeds(quarters, more int64) bool {
	limit := r.limit.Load()
	return limit > 0 && r.used.Load()+more > limit/4*quarters
}

// SizeOf estimates the bytes that a message takes in the bucket.
func SizeOf(m *event.Message) int64 {
	const perMessage = 50
	size := perMessage + len(m.Subject) + len(m.Body)
	for _, h := range m.Headers {
		size += len(h.Name) + len(": \r\n") + len(h.Value)
	}
	return int64(size)
}

// IsDue reports whether Refresh would read the size.
func (r *Room) IsDue(now time.Time) bool { return !now.Before(r.readAt) }

// Refresh reads the bucket's size if that is due. While room is scarce it first calls sweep, unless that is nil. After a failure the
// estimate stays: the bucket itself refuses what does not fit.
func (r *Room) Refresh(ctx context.Context, res *instance.Resources, sweep func(context.Context, *instance.Resources) error) {
	now := time.Now()
	if !r.IsDue(now) {
		return
	}
	if sweep != nil && r.exceeds(1, 0) && now.After(r.sweepAt) {
		if err := sweep(ctx, res); err != nil && ctx.Err() == nil {
			res.Log.Warn("cannot remove old entries from the bucket of parked rows", "error", err)
		}
		r.sweepAt = time.Now().Add(max(sweepEvery, 10*time.Since(now)))
	}
	r.readAt = now.Add(readLimited)
	ctx, cancel := context.WithTimeout(ctx, 2*readLimited)
	defer cancel()
	before := r.used.Load()
	bucket, err := res.Conn.JetStream().Stream(ctx, publish.ParkedStream)
	if err != nil {
		return
	}
	info := bucket.CachedInfo()
	r.used.Add(int64(info.State.Bytes) - before)
	r.limit.Store(info.Config.MaxBytes)
	if info.Config.MaxBytes <= 0 {
		r.readAt = now.Add(readUnlimited)
	}
}
