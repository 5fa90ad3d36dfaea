package publish

import (
	"math"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/samestream"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// Fingerprint describes a stream and one of the bridge's messages in it. A later check uses it to detect that the stream was
// replaced or purged: the stream must still hold the message, or have limits that may have removed it.
type Fingerprint struct {
	// Created is when the stream was created, as the server has reported it. That may change: see isOf.
	Created time.Time `json:"created"`
	// First is the lowest sequence that the stream had, and FirstAt is when the message there was stored. The removal of the
	// messages before it was already checked, so it is not checked again under other limits.
	First   uint64    `json:"first,omitempty"`
	FirstAt time.Time `json:"first_at,omitzero"`
	// LastAt is when the stream had last stored a message of any writer.
	LastAt time.Time `json:"last_at,omitzero"`
	// Seq is the message's stream sequence, 0 if none was seen yet. StoredAt is by the server's clock.
	Seq      uint64    `json:"seq,omitempty"`
	MsgID    string    `json:"msg_id,omitempty"`
	StoredAt time.Time `json:"stored_at,omitzero"`
	// Deleted is the sequence of the bridge's newest message if a check has found it deleted while older ones remained. The stream is then
	// empty before that message would have expired.
	Deleted uint64 `json:"deleted,omitempty"`
	// RemainingAt is when the newest of those older messages was stored.
	RemainingAt time.Time `json:"remaining_at,omitzero"`
	// These settings let the stream remove the message by itself: its maximum age (0 is unlimited), other limits, and a retention
	// policy that removes consumed messages.
	MaxAge   time.Duration `json:"max_age,omitempty"`
	Limited  bool          `json:"limited,omitempty"`
	Consumed bool          `json:"consumed,omitempty"`
	// SubjectLimit outlasts the limit, because the messages that it has removed stay absent.
	SubjectLimit SubjectLimit `json:"subject_limit,omitzero"`
}

// SubjectLimit is what checks have seen of a stream's max_msgs_per_subject.
type SubjectLimit struct {
	// Holds is set if the stream had the limit at the last check.
	Holds bool `json:"holds,omitempty"`
	// HeldUpTo is the stream's last sequence when a check last found that the limit had been lifted.
	HeldUpTo uint64 `json:"held_up_to,omitempty"`
}

// SupersededUpTo returns the highest sequence whose message may have replaced an older one of its subject. It is 0 if the stream has no
// such message, and the highest possible one if no check has seen the end of the limit.
func (f *Fingerprint) SupersededUpTo() uint64 {
	switch {
	case f.SubjectLimit.Holds:
		return math.MaxUint64
	case f.SubjectLimit.HeldUpTo < f.First:
		return 0
	}
	return f.SubjectLimit.HeldUpTo
}

func (l *SubjectLimit) record(i *streamInfo) {
	held := l.Holds
	l.Holds = i.config.MaxMsgsPerSubject > 0
	if (held && !l.Holds) || l.HeldUpTo > i.state.Last {
		l.HeldUpTo = i.state.Last
	}
}

// recordStream records everything except the message. A check knows only the limits that it or the last check has seen. So if a limit is
// raised, the messages that it has removed since the last check may be reported as lost.
func (f *Fingerprint) recordStream(i *streamInfo) {
	c := &i.config
	f.Created = i.created
	f.First, f.FirstAt = i.state.First, i.state.FirstAt
	f.LastAt = i.state.LastAt
	f.MaxAge = c.MaxAge
	supersedes := c.MaxMsgsPerSubject > 0 || c.AllowRollup
	dropsOldest := c.Discard == jetstream.DiscardOld && (c.MaxMsgs > 0 || c.MaxBytes > 0)
	f.Limited = supersedes || dropsOldest
	f.Consumed = c.Retention != jetstream.LimitsPolicy
	f.SubjectLimit.record(i)
}

// isOf reports whether i describes the stream of the fingerprint, and not one that was created again.
func (f *Fingerprint) isOf(i *streamInfo) bool {
	if f.Created.Equal(i.created) {
		return true
	}
	if f.Created.Sub(i.created) > createdSlack { // an older stream belongs to another NATS
		return false
	}
	now := samestream.Stream{Created: i.created, FirstAt: i.state.FirstAt, LastAt: i.state.LastAt, Last: i.state.Last}
	reached := max(f.Seq, max(f.First, 1)-1)
	return !f.Created.IsZero() && now.Continues(reached, retry.Later(f.StoredAt, f.LastAt))
}

// forMessage returns a fingerprint of another message, with what the last check saw of the same stream. If there was no such check, it
// has the stream's current limits, and no message counts as checked.
func (f *Fingerprint) forMessage(i *streamInfo, seq uint64, storedAt time.Time) Fingerprint {
	other := *f
	if !f.isOf(i) {
		other.recordStream(i)
		other.First = 0
	}
	other.Seq = seq
	other.MsgID = ""
	other.StoredAt = storedAt
	return other
}

// earliestUnchecked returns the earliest time at which a message from sequence First on can have been stored.
func (f *Fingerprint) earliestUnchecked() time.Time {
	if f.FirstAt.IsZero() { // the stream was empty
		return f.Created
	}
	return f.FirstAt
}

// hasLimitsOf reports whether the stream's limits are still the recorded ones.
func (f *Fingerprint) hasLimitsOf(i *streamInfo) bool {
	var now Fingerprint
	now.recordStream(i)
	return now.MaxAge == f.MaxAge && now.Limited == f.Limited && now.Consumed == f.Consumed && now.SubjectLimit.Holds == f.SubjectLimit.Holds
}

// provesIntact reports whether i alone shows that the stream is the same, and holds what it acknowledged up to the mark. If not, single
// messages have to be checked.
func (f *Fingerprint) provesIntact(i *streamInfo, m Mark) bool {
	needsFirstMessage := f.Seq == 0 && m.MsgID != ""
	mayLoseRemaining := f.Deleted > 0 && f.Deleted == m.Seq && f.MaxAge > 0 && i.state.Messages > 0 // RemainingAt must follow further deletions
	if needsFirstMessage || mayLoseRemaining || !f.hasLimitsOf(i) {
		return false
	}
	if !f.Created.Equal(i.created) || i.state.Last < m.Seq { // a restore may have changed the time, so isOf is not enough
		return false
	}
	if f.Consumed { // consumers may remove every message, so the beginning shows nothing
		return true
	}
	keepsItsBeginning := i.state.First <= max(f.First, 1)
	return i.state.Messages > 0 && (f.Limited || keepsItsBeginning)
}

const (
	// createdSlack is how much the creation times of a stream may differ between the servers of a cluster.
	createdSlack = time.Second
	// ageSlack is how much earlier than its maximum age a message may have been removed.
	ageSlack = 2 * time.Second
	// clockSlack replaces ageSlack if the server does not send its time, and the local clock is used.
	clockSlack = 2 * time.Hour
)

// isPurged reports whether the message, which is no longer in the stream, was certainly purged. It returns false if the stream's
// settings, then or now, may have removed the message, if an earlier check has accepted its removal, or if it was deleted on its own
// while older messages remain. m is the bridge's newest acknowledged message. true is reported as a loss, so every doubt gives false.
func (f *Fingerprint) isPurged(i *streamInfo, m Mark) bool {
	now := *f
	now.recordStream(i)
	empty := i.state.Messages == 0
	switch {
	case f.Seq < f.First:
		return false
	case f.Consumed || now.Consumed, f.expires(i, f.MaxAge), f.expires(i, now.MaxAge):
		return false
	case i.state.First <= f.Seq && !empty:
		return false
	case f.Limited || now.Limited: // these limits never remove the last message, and that was ours
		return empty && i.state.Last == m.Seq
	}
	return true
}

// expires reports whether a stream with this maximum age may have removed the message.
func (f *Fingerprint) expires(i *streamInfo, maxAge time.Duration) bool {
	storedAt := f.StoredAt
	if f.Seq <= f.Deleted { // only the messages that remained can show a purge
		storedAt = f.RemainingAt
	}
	if storedAt.IsZero() { // unknown, so any maximum age may have removed it
		return maxAge > 0
	}
	now, slack := i.now, ageSlack
	if now.IsZero() {
		now, slack = time.Now(), clockSlack
	}
	return maxAge > 0 && now.Sub(storedAt) >= maxAge-slack
}
