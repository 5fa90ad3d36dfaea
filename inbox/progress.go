package inbox

import (
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Progress says how long an instance has until the stream removes events that it has not read: until ReadUntil plus MaxAge.
type Progress struct {
	// Name and Stream are those of the Config.
	Name, Stream string
	// ReadUntil is a time before which every stored event is applied or parked. It moves on also while no event arrives. It is zero unless
	// the instance has been active for a few seconds. With partitions, it covers those of this instance.
	ReadUntil time.Time
	// MaxAge is the stream's max_age. It is 0 if there is no limit, or if it is not known yet.
	MaxAge time.Duration
	// OldestWaiting is when the oldest event of Stats.Waiting moved to the table, where it cannot expire. It is zero if none is known.
	OldestWaiting time.Time
}

// Progress returns how far this instance has read.
func (c *Consumer) Progress() Progress {
	p := Progress{Name: c.cfg.Name, Stream: c.cfg.Stream, MaxAge: time.Duration(c.stats.maxAge.Load())}
	if until := c.stats.readUntil.Load(); until > 0 && c.stats.active.Load() {
		p.ReadUntil = time.Unix(0, until)
	}
	if oldest := c.stats.oldestWaiting.Load(); oldest > 0 && c.stats.active.Load() && c.stats.parkedRead.Load() {
		p.OldestWaiting = time.UnixMilli(oldest)
	}
	return p
}

// noteProgress updates the Progress. unread is how many messages were not in the queue yet, after the stream was looked at.
func (s *session) noteProgress(stream *jetstream.StreamInfo, unread uint64) {
	until, queued := s.queue.oldest()
	switch {
	case queued:
	case unread == 0 || stream.State.Msgs == 0:
		until = time.Now().UnixNano()
	default:
		until = max(until, s.stats.readUntil.Load(), stream.State.FirstTime.UnixNano())
	}
	s.stats.maxAge.Store(int64(stream.Config.MaxAge))
	s.stats.readUntil.Store(until)
}

// oldest returns when the first unfinished event was stored or, if none is queued, the last finished one.
func (q *queue) oldest() (stored int64, queued bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.unsaved) > 0 {
		return q.unsaved[0].stored, true
	}
	return q.done.stored, false
}
