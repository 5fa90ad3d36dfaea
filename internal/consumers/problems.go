package consumers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// ProblemKind tells the problems of a consumer apart.
type ProblemKind string

// The kinds of problems.
const (
	HasLost      ProblemKind = "loss"
	IsLate       ProblemKind = "late"
	HasRival     ProblemKind = "rival"
	Waits        ProblemKind = "wait"
	Fails        ProblemKind = "failures"
	HasGivenUp   ProblemKind = "given_up"
	WasSkipped   ProblemKind = "skipped"
	NeverMatches ProblemKind = "filter"
	IsStopped    ProblemKind = "stopped"
)

// Problem is one thing that is wrong with a consumer. Its texts quote no error.
type Problem struct {
	Kind         ProblemKind
	Level        Level
	Text, Advice string
}

// judge returns the worst level, and a text with all problems.
func (c *Consumer) judge(now time.Time) (Level, string) {
	all := c.problems(now)
	var texts []string
	for _, p := range all {
		texts = append(texts, p.Text)
	}

	switch {
	case len(all) > 0:
		return all[0].Level, strings.Join(texts, ", and ")
	case c.unknown != "":
		return Unknown, c.unknown
	case c.deliversOnce():
		return Unknown, "with max_deliver 1, NATS does not show whether it has failed on events"
	}
	return OK, ""
}

// problems returns the worst problem of each kind, the most urgent first, and without advice.
func (c *Consumer) problems(now time.Time) (all []Problem) {
	add := func(holds bool, kind ProblemKind, level Level, text string) {
		if holds && !slices.ContainsFunc(all, func(p Problem) bool { return p.Kind == kind }) {
			all = append(all, Problem{Kind: kind, Level: level, Text: text})
		}
	}
	paused, stopped := !c.PausedUntil.IsZero(), c.State == Stopped

	add(c.ProbablyLost || c.Lost, HasLost, Critical, c.describeDropped())
	add(paused && c.used(c.PausedUntil) >= 1, IsLate, Critical, "unread events will expire before its pause ends")
	add(c.used(now) > criticalAt && !c.CatchingUp, IsLate, Critical, "unread events are about to expire")

	add(c.GivenUp > 0, HasGivenUp, Warn, fmt.Sprintf("NATS has given up at least %d of its events after max_deliver attempts", c.GivenUp))
	add(c.Dropped > 0, HasLost, Warn, c.describeDropped())
	add(c.wasSkipped(), WasSkipped, Warn, "an instance with its name and other subjects may have passed over some of its events")
	add(c.hasRival(), HasRival, Warn, "an instance with its name and other subjects stands by, and gets no events")
	add(c.mismatch != "", NeverMatches, Warn, c.mismatch)
	add(c.used(now) > warnAt && !c.CatchingUp, IsLate, Warn, "unread events are older than half of max_age")

	add(c.Wait != nil, Waits, Warn, cmp.Or(c.Wait, &Wait{}).Problem)
	add(stopped && !c.Oldest.IsZero(), IsStopped, Warn, "it is not running, and has unread events")
	add(stopped && c.Waiting > 0, IsStopped, Warn, "it is not running, and has unfinished events")
	add(c.Failing > 0 && c.Kind == Inbox, Fails, Warn, "its handler has failed on "+units.Count(c.Failing, "event", "events"))
	add(c.Failing > 0, Fails, Warn, "events were delivered again, and not acknowledged")

	expectedToLag := paused || c.CatchingUp
	explained := stopped || c.Wait != nil
	if !expectedToLag && !explained {
		isOld := func(since time.Time) bool { return !since.IsZero() && now.Sub(since) > stalledAfter }
		add(isOld(c.Oldest), IsLate, Warn, "events have been unread for more than 15 minutes")
		add(isOld(c.OldestWaiting) && c.Failing == 0, IsLate, Warn, "events have been waiting for more than 15 minutes")
	}
	return all
}

// describeDropped says what the stream has removed beyond the consumer's position.
func (c *Consumer) describeDropped() string {
	one := c.Dropped == 1
	switch {
	case c.ProbablyLost && one:
		return "it has probably lost 1 event: it was not moving on when the stream dropped that event"
	case c.ProbablyLost:
		return fmt.Sprintf("it has probably lost up to %d of its events: it was not moving on when the stream dropped them", c.Dropped)
	case c.Lost && one:
		return "the stream has dropped 1 event before it was read"
	case c.Lost:
		return fmt.Sprintf("the stream has dropped up to %d events before they were read", c.Dropped)
	case one:
		return "the stream has dropped 1 unread message, which may have had one of its subjects"
	}
	return fmt.Sprintf("the stream has dropped %d unread messages, which may have had its subjects", c.Dropped)
}
