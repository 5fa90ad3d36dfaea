package consumers

import (
	"time"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// Self judges a running inbox by its own numbers, with the rules of a Report. It is not safe for concurrent use.
type Self struct {
	HasFilter bool

	start start
	// missed is Stats.Missed, which has last grown at missedAt.
	missed   uint64
	missedAt time.Time
}

// Judge returns all problems. notes is nil if the inbox may keep none.
// Each call updates what s remembers of losses and lag, so use one Self for the life of the inbox.
func (s *Self) Judge(stats inbox.Stats, p inbox.Progress, wait receiver.Wait, notes inboxnote.Notes, now time.Time) (all []Problem) {
	add := func(kind ProblemKind, c Consumer, advice string) {
		c.Kind, c.State = Inbox, Running
		if level, text := c.judge(now); level != OK {
			all = append(all, Problem{kind, level, text, advice})
		}
	}

	add(HasLost, s.loss(stats.Missed, notes, now), "tidegate consumers prints the command that publishes them again")
	add(IsLate, s.lateness(p, now), "raise the stream's max_age if time is short, and check that the application keeps up")
	add(HasRival, Consumer{notes: notes}, "unless this is a rolling update, give each set of subjects its own consumer name")
	if wait.Cause != "" {
		add(Waits, Consumer{Wait: newWait(wait.Cause)}, causes[wait.Cause].advice)
	}

	failing := Consumer{Identity: Identity{Name: p.Name}, Failing: stats.Parked}
	add(Fails, failing, failing.command("show"))
	return all
}

// loss returns a consumer with only the recent loss. Without notes, a gap in the stream may have been made on purpose.
func (s *Self) loss(missed uint64, notes inboxnote.Notes, now time.Time) Consumer {
	if missed > s.missed {
		s.missed, s.missedAt = missed, now
	}

	switch {
	case notes.Within(inboxnote.LostAt, RememberedFor):
		return Consumer{Dropped: uint64(max(notes[inboxnote.Lost], 1)), Lost: !s.HasFilter}
	case notes == nil && now.Sub(s.missedAt) < RememberedFor:
		return Consumer{Dropped: missed}
	}
	return Consumer{}
}

// lateness returns a consumer with only the age of its events. One that begins far back is catching up for as long as it gains.
// It records the lowest lag in s.start. The start is the first call that finds an Oldest, and is never reset.
func (s *Self) lateness(p inbox.Progress, now time.Time) Consumer {
	c := Consumer{Oldest: p.ReadUntil, OldestWaiting: p.OldestWaiting, MaxAge: p.MaxAge}
	if c.Oldest.IsZero() {
		return c
	}
	if c.MaxAge > 0 {
		c.ExpiresAt = c.Oldest.Add(c.MaxAge)
	}

	switch lag := now.Sub(c.Oldest); {
	case s.start.At.IsZero():
		s.start = start{At: now, Lag: lag, Gained: now}
	case lag < s.start.Lag:
		s.start.Lag, s.start.Gained = lag, now
	}

	// The rules for Prometheus allow an inbox that reports itself five minutes without a gain.
	const maxWithoutGain = 5 * time.Minute
	gains := now.Sub(s.start.Gained) < min(maxWithoutGain, inboxnote.StartGrace(c.MaxAge))
	c.CatchingUp = gains && c.Oldest.Before(s.start.At)
	return c
}
