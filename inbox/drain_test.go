package inbox

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

// Drain is a session with one worker that finds all messages in memory, so its batches and series do not depend on timing.
func (c *Consumer) Drain(ctx context.Context, messages []*nats.Msg) error {
	c.beat = time.Hour
	if err := c.prepare(ctx); err != nil {
		return err
	}
	l, err := c.acquire(ctx, c.store)
	if err != nil {
		return err
	}
	s := &session{Consumer: c, lease: l, queue: newQueue(streamPlace{}, len(messages)+1)}
	for i, m := range messages {
		e := newEvent(m.Subject, m.Header, m.Data, "")
		e.seq = uint64(i + 1)
		s.queue.tryAdd(e)
	}
	table, err := l.parked(ctx, c.store)
	for s.queue.release(table.due...); err == nil && len(s.queue.ready) > 0; {
		err = s.workOnLane(ctx, ctx, <-s.queue.ready)
	}
	if err != nil {
		return err
	}
	return l.save(ctx, c.store, l.done, l.seen, true)
}
