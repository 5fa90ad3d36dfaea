package consumers

import (
	"cmp"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
	"github.com/tidegate-cdc/tidegate/internal/process/samestream"
)

// RememberedFor is how long a loss is reported after its last evidence.
const RememberedFor = inboxnote.ReportedFor

// history is what earlier looks have shown of one consumer.
type history struct {
	Kind string `json:"kind"`
	// Created is when the durable consumer, or the stream of an inbox, was created.
	Created time.Time `json:"created"`
	Look    look      `json:"look"`
	Start   start     `json:"start,omitzero"`
	Loss    loss      `json:"loss,omitzero"`
	GivenUp givenUp   `json:"given_up,omitzero"`
}

// start describes how a new consumer works off the events that are older than itself.
type start struct {
	At time.Time `json:"at"`
	// Lag is the lowest age that its oldest unread message has had.
	Lag time.Duration `json:"lag"`
	// Gained is when Lag has last fallen.
	Gained time.Time `json:"gained"`
}

// loss is the messages that the stream has removed before the consumer finished them. Seen is the time of the last evidence.
type loss struct {
	Seen time.Time `json:"seen"`
	// Since is Consumer.LostSince.
	Since time.Time `json:"since,omitzero"`
	// Count is an upper bound of the lost messages up to the sequence UpTo.
	Count   uint64 `json:"count"`
	UpTo    uint64 `json:"up_to"`
	Certain bool   `json:"certain,omitempty"`
}

// givenUp counts the events that have reached max_deliver. Seen is when NATS last showed any.
type givenUp struct {
	Seen  time.Time `json:"seen"`
	Count int64     `json:"count"`
}

func (s start) isRecent(now time.Time, maxAge time.Duration) bool {
	return now.Sub(s.At) < inboxnote.StartGrace(maxAge)
}

// isGaining reports whether the consumer has recently reduced its lag. It turns false before the events of one that has stopped expire:
// with a max_age of 60 minutes and a lag of 50, 10 minutes are left, and it turns false 5 minutes after the last gain.
func (s start) isGaining(now time.Time, maxAge time.Duration) bool {
	allowed := inboxnote.StartGrace(maxAge)
	if maxAge > 0 {
		allowed = min(allowed, (maxAge-s.Lag)/2)
	}
	return now.Sub(s.Gained) < allowed
}

// withoutOldLosses returns the history without the losses that are too old to be reported.
func (h history) withoutOldLosses(now time.Time) history {
	if now.Sub(h.Loss.Seen) > RememberedFor {
		h.Loss = loss{}
	}
	if now.Sub(h.GivenUp.Seen) > RememberedFor {
		h.GivenUp = givenUp{}
	}
	return h
}

func (h history) hasLoss() bool { return h.Loss.Count > 0 || h.GivenUp.Count > 0 }

// extend returns the history with a new look at a consumer whose position is known. A caller that is watching will look again soon.
// The history begins anew if the durable consumer, or the stream of an inbox, was created again. Start is cleared for good once no unread event
// is older than it.
func (h history) extend(c *Consumer, stream *jetstream.StreamInfo, at time.Time, watching bool) history {
	created := stream.Created
	if c.durable != nil {
		created = c.durable.Created
	}
	streamLooksNew := c.durable == nil && !h.Created.IsZero() && created.After(h.Created)
	if streamLooksNew && samestream.Of(stream).Continues(h.Look.Last, h.Look.Stored) {
		h.Created = created
	}
	if created.Sub(h.Created).Abs() > time.Second { // the servers of a cluster may differ a little
		h = history{Kind: c.Kind, Created: created, Start: c.firstSeen(at, watching)}
	}
	was := h.Look
	now := c.look(stream, at)
	now.Stuck = now.Oldest != 0 && now.Oldest == was.Oldest
	h.Look = now

	switch lag := at.Sub(c.Oldest); {
	case c.Oldest.IsZero() || !c.Oldest.Before(h.Start.At):
		h.Start = start{}
	case lag < h.Start.Lag && now.Steps > was.Steps:
		h.Start.Lag = lag
		h.Start.Gained = at
	}
	// A full stream removes old events all the time. Those that go while a consumer starts were never its own.
	if !h.Start.isRecent(at, c.MaxAge) {
		h.Loss = h.Loss.extend(was, now, c.Lost)
	}
	if c.GivenUp > 0 {
		h.GivenUp = givenUp{Seen: at, Count: max(c.GivenUp, h.GivenUp.Count)}
	}
	return h
}

// firstSeen returns the start of a consumer without a history. That of a durable consumer is its creation. An inbox does not record when it has
// begun. It counts as new only if it is Running, is more than half of max_age behind, and the caller is watching, so that later looks can show
// whether it gains. Otherwise the start is zero.
//
// If Oldest is zero, the lag is huge and means nothing. history.extend discards the start in that case.
func (c *Consumer) firstSeen(now time.Time, watching bool) start {
	lag := now.Sub(c.Oldest)
	farBack := c.MaxAge > 0 && lag > c.MaxAge/2
	switch {
	case c.durable != nil:
		return start{At: c.durable.Created, Lag: lag, Gained: c.durable.Created}
	case watching && farBack && c.State == Running:
		return start{At: now, Lag: lag, Gained: now}
	}
	return start{}
}

// extend adds what was lost between two looks. A loss is evident if the newer look shows it by itself.
// was is zero at the first look. Since then stays zero, which means unknown.
func (l loss) extend(was, now look, evident bool) loss {
	found := lossBetween(was, now)
	if found == noLoss && !evident {
		return l
	}

	// The lost messages are among the stream sequences after+1 to upTo. If the consumer was at message 11, and the stream now begins
	// at 21, those are 11 to 20.
	after := now.Position
	if found != noLoss {
		after = cmp.Or(was.Oldest, was.Position+1) - 1
	}
	upTo := max(now.first, 1) - 1
	if upTo <= after { // they were removed from the middle of the stream
		upTo = cmp.Or(now.Oldest, now.Last+1) - 1
	}

	if l.Count == 0 {
		l.Since = was.Stored
	}
	after = max(after, l.UpTo) // no sequence is counted twice
	l.UpTo = max(upTo, after)
	l.Count = max(l.Count+l.UpTo-after, 1)
	l.Seen = now.At
	l.Certain = l.Certain || evident || found == certain
	return l
}

// show sets the fields of a consumer that depend on its history.
// While a consumer catches up, show clears a loss that only its position suggests. A loss in the history is always reported.
func (h history) show(c *Consumer, now time.Time) {
	c.CatchingUp = h.Start.isRecent(now, c.MaxAge) || h.Start.isGaining(now, c.MaxAge)
	c.GivenUp = max(c.GivenUp, h.GivenUp.Count)
	switch {
	case h.Loss.Count > 0:
		c.Lost = true
		c.ProbablyLost = !h.Loss.Certain
		c.Dropped = h.Loss.Count
		if c.GivenUp == 0 { // NATS does not say which events have reached max_deliver
			c.LostSince = h.Loss.Since
		}
	case c.CatchingUp:
		c.Lost = false
		c.Dropped = 0
	}
}
