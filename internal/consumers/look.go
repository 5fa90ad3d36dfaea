package consumers

import (
	"cmp"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// look is where a consumer and its stream were at one moment. After messages are removed, NATS shows the same for a consumer that has
// finished them and for one that has not. So most losses show only in the difference of two looks.
type look struct {
	At time.Time `json:"at"`
	// Filter is a hash of the consumer's subjects.
	Filter string `json:"filter"`
	// Oldest is the sequence of the first unfinished message, or 0.
	Oldest uint64 `json:"oldest,omitempty"`
	// Stored is a time before which no unfinished message was stored.
	Stored time.Time `json:"stored,omitzero"`
	// Stuck says that the look before had the same Oldest.
	Stuck bool `json:"stuck,omitempty"`
	// Position is the stream sequence up to which messages were delivered or passed over.
	Position uint64 `json:"position,omitempty"`
	// Steps grows when the consumer reads. It counts the deliveries of a durable consumer, and is the last sequence that an inbox has finished.
	Steps uint64 `json:"steps,omitempty"`
	// Undelivered counts the messages that a durable consumer has yet to get.
	Undelivered uint64 `json:"undelivered,omitempty"`
	// Dense says that each sequence of the stream is a message for this durable consumer.
	Dense bool `json:"dense,omitempty"`
	// Last is the last sequence of the stream.
	Last uint64 `json:"last,omitempty"`

	// The other fields are needed only of the newer of two looks.
	first        uint64
	maxAge       time.Duration
	inbox        bool
	removesAcked bool
}

// look returns where the consumer is now. Its position must be known, and countInboxes and findOldest must have run.
func (c *Consumer) look(stream *jetstream.StreamInfo, now time.Time) look {
	l := look{
		At:           now,
		Filter:       digest(strings.Join(c.Subjects, " ")),
		Oldest:       c.OldestSequence,
		Stored:       cmp.Or(c.Oldest, stream.State.LastTime),
		Last:         stream.State.LastSeq,
		first:        stream.State.FirstSeq,
		maxAge:       c.MaxAge,
		inbox:        c.Kind == Inbox,
		removesAcked: stream.Config.Retention != jetstream.LimitsPolicy,
	}
	if l.inbox {
		l.Position = c.after - c.Dropped
		l.Steps = c.finished
		return l
	}
	l.Position = c.durable.Delivered.Stream
	l.Steps = c.durable.Delivered.Consumer
	l.Undelivered = c.durable.NumPending
	l.Dense = c.takesAll(stream) && stream.State.NumDeleted == 0 && !c.OldestAtMost
	if c.OldestAtMost && !c.Oldest.After(cmp.Or(c.begins(), c.durable.Created)) {
		l.Oldest = 0 // the message may be from before the consumer's start
	}
	return l
}

// certainty says how well a loss is known.
type certainty int

const (
	noLoss certainty = iota
	probable
	certain
)

// lossBetween decides whether a consumer has lost messages between two looks.
// noLoss also means that the looks cannot be compared, or prove nothing. Any other result makes the consumer Critical for RememberedFor. The
// signs of a certain loss are checked before those of a probable one.
func lossBetween(was, now look) certainty {
	rewound := now.Steps < was.Steps || now.Last < was.Last
	if was.At.IsZero() || was.Filter != now.Filter || rewound {
		return noLoss
	}

	steps := now.Steps - was.Steps
	unmoved := steps == 0
	oneStepPerSequence := was.Dense && !now.removesAcked
	overtaken := now.first > was.Position+1
	if oneStepPerSequence && overtaken && now.Position > was.Position+steps {
		return certain // it has passed more messages than it got, as from position 10 to 20 with 4 deliveries
	}

	// The other signs need an unfinished message that is no longer the oldest: it was either finished or removed.
	if was.Oldest == 0 || now.Oldest == was.Oldest {
		return noLoss
	}
	undelivered := !now.inbox && was.Oldest > was.Position
	backlogVanished := steps+now.Undelivered < was.Undelivered // as when 10 were to come, 3 have come, and only 5 are left
	expired := now.maxAge > 0 && now.At.Sub(was.Stored) >= now.maxAge
	gone := now.first > was.Oldest || expired
	neverGot := undelivered && unmoved
	switch {
	case neverGot && (gone || backlogVanished):
		return certain
	case !gone || now.removesAcked:
		return noLoss
	case backlogVanished, now.inbox && now.Position < was.Oldest:
		return certain
	case undelivered && (oneStepPerSequence || now.Last == was.Last):
		return noLoss // the deliveries account for every message
	case was.Stuck && (unmoved || watchedToTheEnd(was, now)):
		return probable
	}
	return noLoss
}

// watchedToTheEnd reports whether the consumer had little time to finish its oldest message between a look and the message's removal.
func watchedToTheEnd(was, now look) bool {
	const shortest, longest = 5 * time.Second, 5 * time.Minute
	unwatched := now.At.Sub(was.At)
	if now.maxAge == 0 {
		return unwatched <= longest
	}
	unwatched = min(unwatched, was.Stored.Add(now.maxAge).Sub(was.At))
	return unwatched <= min(max(now.maxAge/5, shortest), longest)
}
