package inbox

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// share is the partitions of one session. The session reads all messages through one JetStream consumer, and passes over those of
// other partitions. When its share is to change, it finishes the events that it has begun, and another session follows.
type share struct {
	member string
	// start is the group as it was when the session began.
	start  *group
	latest atomic.Pointer[group]
	// marker is the next partition.Marker to be saved.
	marker atomic.Uint64
	end    context.CancelFunc
	// ending is set once save has called end.
	ending bool
}

// participate makes this instance a member of the group, and applies the events of its partitions until ctx ends or an error occurs.
func (c *Consumer) participate(ctx context.Context, conn Store) error {
	id := rand.Text()
	defer func() {
		c.stats.partitions.Store(0)
		// If this fails, the others take over as from a killed instance.
		_, _ = c.updateGroup(ctx, conn, id, func(g *group) {
			g.leave(id)
			g.interrupted = triesAgain(ctx, c.js)
		})
	}()

	var reported time.Time
	for !ended(ctx) {
		if err := c.admit(ctx, conn); err != nil {
			return err
		}
		g, err := c.updateGroup(ctx, conn, id, func(g *group) {
			g.beat(id, c.unable())
			g.balance(id)
		})
		switch {
		case errors.Is(err, errDisagree):
			if time.Since(reported) > time.Minute {
				reported = time.Now()
				c.log.Warn("standing by until the active instances stop: give all the same partitions and subjects",
					"error", err, "partitions", c.cfg.Partitions, "subjects", c.subjects)
			}
		case err != nil:
			return err
		case len(g.owned(id)) > 0:
			if err := c.serveShare(ctx, conn, g, id); err != nil && !errors.Is(err, errTakenOver) {
				return err
			}
			continue
		}

		c.stats.partitions.Store(0)
		c.clearProblem()
		wait(ctx, c.standby)
	}
	return nil
}

// serveShare runs a session for the partitions that a member has in g.
func (c *Consumer) serveShare(ctx context.Context, conn Store, g *group, id string) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	own := g.owned(id)
	c.stats.partitions.Store(int64(len(own)))
	c.log.Info("partitions assigned", "partitions", len(own), "of", len(g.Partitions), "instances", len(g.Members))
	sh := &share{member: id, start: g, end: end}
	sh.latest.Store(g)
	at := earliest(own)
	l := &lease{consumer: c.cfg.Name, holder: g.holder, stream: at.Stream, done: streamPlace{at.Seq, at.Stored}, seen: at.Seen, subjects: g.subjects}
	return c.serve(ctx, conn, l, sh)
}

// save stores the position and renews the lease, with or without partitions. last is set at the end of the session.
// It ends a session whose share is to change. That is an orderly stop, and no error. The error is errTakenOver if this instance has lost
// the lease or all of its partitions.
func (s *session) save(ctx context.Context, conn Store, done streamPlace, seen uint64, last bool) error {
	if err := s.noteGaps(ctx, conn); err != nil {
		return err
	}

	sh := s.share
	if sh == nil {
		s.lease.offered = s.unable()
		return s.lease.save(ctx, conn, done, seen, last)
	}
	at := partition{Owner: sh.member, Stream: s.lease.stream, Seq: done.seq, Stored: done.stored, Seen: seen}
	if !last {
		at.Marker = sh.marker.Load()
	}
	g, err := s.updateGroup(ctx, conn, sh.member, func(g *group) {
		g.beat(sh.member, s.unable())
		if !slices.Equal(g.owned(sh.member), sh.latest.Load().owned(sh.member)) { // taken over, or the table was restored
			g.leave(sh.member)
		}
		g.advance(at)
		if sh.ending && s.stats.stalled.Load() > 0 { // the session may never end, and it begins no further event
			g.leave(sh.member)
			s.stats.partitions.Store(0)
		}
	})
	if errors.Is(err, errDisagree) || errors.Is(err, errOtherStream) {
		return errTakenOver
	}
	if err != nil {
		return err
	}
	if len(g.owned(sh.member)) == 0 {
		return errTakenOver
	}
	sh.latest.Store(g)
	if g.holder != s.lease.holder || g.partitionsToTake(sh.member) != 0 {
		sh.ending = true
		sh.end()
	}
	return nil
}

func (sh *share) partition(aggregate string) partition {
	return sh.start.Partitions[partitionOf(aggregate, len(sh.start.Partitions))]
}

// foreign reports whether an aggregate is left to another instance.
func (sh *share) foreign(aggregate string) bool {
	return sh != nil && sh.partition(aggregate).Owner != sh.member
}

// reportsTotals reports whether this instance has the numbers of the whole consumer in its Stats. One has, so that sums are right.
func (sh *share) reportsTotals() bool { return sh == nil || sh.start.Partitions[0].Owner == sh.member }

// part estimates how many of n unread messages are for this instance.
func (sh *share) part(n uint64) uint64 {
	if sh == nil {
		return n
	}
	all := uint64(len(sh.start.Partitions))
	return (n*uint64(len(sh.start.owned(sh.member))) + all - 1) / all
}

// behind reports whether any partition of the consumer is unfinished up to seq.
func (sh *share) behind(seq uint64) bool {
	return sh != nil && earliest(sh.latest.Load().Partitions).Seq < seq
}

// wants reports whether the session has to queue a message. At a marker it waits for all partitions to get there. Then every
// instance queues the marker, so that its later events wait for it, and the first one to claim it applies it.
func (s *session) wants(ctx context.Context, m *nats.Msg, at streamPlace) (bool, error) {
	sh := s.share
	id := m.Header.Get(nats.MsgIdHdr)
	if sh == nil {
		return true, nil
	}
	if m.Header.Get("Tidegate-Marker") == "" || markersOf(id) == "" {
		stored, err := s.fit(ctx, storable(aggregate(id, m.Subject, m.Header)))
		p := sh.partition(stored)
		return p.Owner == sh.member && !p.covers(s.lease.stream, at), err
	}
	isAwaited := func(p partition) bool {
		return p.Owner != sh.member && !p.hasReached(s.lease.stream, at)
	}
	defer s.reportStall(func() {
		s.log.Warn("a table marker waits until all instances have applied the events before it", "event", id)
	})()
	for {
		if s.queue.length() == 0 {
			sh.marker.Store(at.seq)
			if !slices.ContainsFunc(sh.latest.Load().Partitions, isAwaited) {
				return true, nil
			}
		}
		if !wait(ctx, s.beat/20) {
			return false, ctx.Err()
		}
	}
}

// pass lets the position move over a message that is not queued, once the events before it are finished.
func (q *queue) pass(m streamPlace) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch n := len(q.unsaved); {
	case n == 0:
		q.done = m
	case q.unsaved[n-1].finished:
		q.unsaved[n-1].streamPlace = m
	default:
		q.unsaved = append(q.unsaved, &Event{streamPlace: m, finished: true})
	}
}
