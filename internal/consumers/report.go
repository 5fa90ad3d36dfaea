// Package consumers finds out who reads a source's streams, and how far they are. Durable consumers are read from NATS, and those of package
// inbox from their databases. It changes no consumer, and acknowledges nothing.
package consumers

import (
	"cmp"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
)

// Level says how urgent the state of a consumer is.
type Level string

// The levels.
const (
	OK       Level = "ok"
	Unknown  Level = "unknown"
	Warn     Level = "warn"
	Critical Level = "critical"
)

// Levels lists the levels, the worst first.
func Levels() []Level { return []Level{Critical, Warn, Unknown, OK} }

// The kinds of consumers.
const (
	Durable = "jetstream"
	Inbox   = "inbox"
)

// The states of a consumer. NATS cannot tell a client that has stopped from one that fetches rarely, so a durable consumer is Silent then.
const (
	Running = "running"
	Stopped = "stopped"
	Silent  = "silent"
	Paused  = "paused"
	// Reading is the state of an inbox that is seen only in NATS.
	Reading = "reading"
)

// The alert rules have the same thresholds.
const (
	warnAt       = 0.5 // of max_age
	criticalAt   = 0.8
	stalledAfter = 15 * time.Minute
)

// Identity names a consumer.
type Identity struct {
	Name     string `json:"name"`
	Kind     string `json:"kind"`
	Stream   string `json:"stream"`
	Database string `json:"database,omitempty"` // of an inbox
	ByURL    bool   `json:"needs_inbox_url,omitempty"`

	delivers bool
}

// Consumer is how far one consumer is.
type Consumer struct {
	Identity
	Subjects []string `json:"subjects,omitempty"`
	State    string   `json:"state"`
	Level    Level    `json:"level"`
	Problem  string   `json:"problem,omitempty"` // why the level is not OK

	Behind       *uint64   `json:"behind"` // unfinished events, without those that an inbox has parked as failed; nil: unknown
	BehindAtMost bool      `json:"behind_at_most"`
	Oldest       time.Time `json:"oldest_unread_at,omitzero"`
	OldestAtMost bool      `json:"oldest_unread_is_estimate,omitempty"` // it may be younger
	ExpiresAt    time.Time `json:"expires_at,omitzero"`
	Dropped      uint64    `json:"dropped_at_most,omitempty"` // messages that the stream has removed beyond its position
	Lost         bool      `json:"lost,omitempty"`            // they had its subjects

	Failing int64  `json:"failing"`         // parked by an inbox, or redelivered by NATS
	Waiting int64  `json:"waiting"`         // in the table of an inbox, without having failed; a part of Behind
	Error   string `json:"error,omitempty"` // of the oldest parked event

	// OldestWaiting is when the first of the Waiting events moved to the table. Unlike unread ones, they cannot expire.
	OldestWaiting time.Time `json:"oldest_waiting_at,omitzero"`
	// FailingEvent is the message id of the event that has that Error.
	FailingEvent string `json:"failing_msg_id,omitempty"`
	// Wait is set while an inbox runs, and all of its events wait for its application.
	Wait *Wait `json:"waits_for_application,omitempty"`

	// OldestSequence is the stream sequence of the first unfinished message, or 0.
	OldestSequence uint64 `json:"oldest_unread_sequence,omitempty"`
	// GivenUp counts the events that NATS no longer delivers, because they have reached max_deliver.
	GivenUp int64 `json:"given_up,omitempty"`
	// ProbablyLost is set with Lost if the consumer may have finished the events just before the stream removed them.
	ProbablyLost bool `json:"probably_lost,omitempty"`
	// LostSince is a time before which no lost event was stored. It is zero if that is not known.
	LostSince time.Time `json:"lost_since,omitzero"`
	// CatchingUp says that a new consumer is working off the events from before its start.
	CatchingUp bool `json:"catching_up,omitempty"`
	// PausedUntil is when the pause of a durable consumer ends.
	PausedUntil time.Time `json:"paused_until,omitzero"`

	// Advice is the next step for a consumer in trouble.
	Advice string `json:"advice,omitempty"`
	// Next is the command for that step.
	Next string `json:"next,omitempty"`

	MaxAge time.Duration `json:"-"`

	after   uint64 // no message up to this stream sequence is unread
	unknown string // why its position cannot be judged
	// mismatch says why its filters can match no message, or is "".
	mismatch string
	// finished is the sequence of the last message that an inbox has applied or parked.
	finished uint64
	// unnoted counts the dropped messages beyond the position of an inbox.
	unnoted uint64
	notes   inboxnote.Notes
	durable *jetstream.ConsumerInfo
	db      *Database
}

// Unseen is a place whose consumers could not be listed.
type Unseen struct {
	Kind string `json:"kind"`
	What string `json:"what"`
	Hint string `json:"hint,omitempty"`
}

// Report is the state of all consumers.
type Report struct {
	Level     Level       `json:"level"`
	Summary   string      `json:"summary"`
	At        time.Time   `json:"at"`
	Consumers []*Consumer `json:"consumers"` // the worst first
	Unseen    []Unseen    `json:"unseen"`
	// OnlyInNATS holds the running inboxes whose tables are in none of the databases. Their progress is not judged.
	OnlyInNATS []*Consumer `json:"only_in_nats,omitempty"`
	// Unrecorded is why a Reader with Records could not store what it has seen.
	Unrecorded error `json:"-"`
	// MaxAge is the shortest max_age of the streams, or 0.
	MaxAge time.Duration `json:"-"`
}

// OldestUnfinished returns since when the oldest event of Behind has been there, or zero.
func (c *Consumer) OldestUnfinished() time.Time {
	if !c.Oldest.IsZero() && c.Oldest.Before(c.OldestWaiting) {
		return c.Oldest
	}
	return cmp.Or(c.OldestWaiting, c.Oldest)
}

// used returns which part of max_age the oldest unread message has lived. Other limits of the stream can remove it earlier.
func (c *Consumer) used(now time.Time) float64 {
	if c.ExpiresAt.IsZero() {
		return 0
	}
	return float64(now.Sub(c.Oldest)) / float64(c.MaxAge)
}

// judge sets the levels, and sorts the consumers.
func (r *Report) judge() {
	for _, c := range r.Consumers {
		if !c.Oldest.IsZero() && c.MaxAge > 0 {
			c.ExpiresAt = c.Oldest.Add(c.MaxAge)
		}
		c.Level, c.Problem = c.judge(r.At)
	}
	for _, c := range r.OnlyInNATS {
		c.Level, c.Problem = c.readerLevel()
	}

	slices.SortStableFunc(r.Consumers, func(a, b *Consumer) int {
		worse := compareLevels(a, b)
		if a.Level != OK {
			worse = cmp.Or(worse, cmp.Compare(b.used(r.At), a.used(r.At)))
		}
		return cmp.Or(worse, cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	r.summarize()
}
