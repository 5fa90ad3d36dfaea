package consumers

import (
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

const (
	// createdBefore is how long before its message a row may have been created. A replay selects rows by their creation.
	createdBefore = time.Hour
	// idsOutlast is how long consumers keep an id after its message has expired: a day, less an hour in which to follow the advice.
	idsOutlast = 23 * time.Hour
)

// origin says from where the lost events of a stream can be published again.
type origin struct {
	// keepsRows and deletesRows are set if the stream has an outbox of that kind.
	keepsRows, deletesRows bool
	// tables holds the published tables of the stream.
	tables []string
	// idsKeptSince is the time from which consumers still have the ids of the events that they have applied.
	idsKeptSince time.Time
}

// advise sets the next step of each consumer in trouble.
func (s *survey) advise() {
	for _, c := range slices.Concat(s.Consumers, s.OnlyInNATS) {
		if c.Level == Warn || c.Level == Critical {
			c.Advice, c.Next = c.nextStep(s.originOf(c.Stream), s.At)
		}
	}
}

// originOf returns how the events of a stream can be published again. idsKeptSince is the same for all streams of the source.
func (s *survey) originOf(stream string) (from origin) {
	for _, o := range s.reader.Source.All() {
		switch {
		case o.StreamName != stream:
		case o.Changes != nil:
			from.tables = append(from.tables, o.Changes.Table)
		case o.Replayable() == nil:
			from.keepsRows = true
		default:
			from.deletesRows = true
		}
	}
	// A replay fills the streams of all outboxes, so the one with the shortest memory counts.
	for name, info := range s.streams {
		if !slices.ContainsFunc(s.reader.Source.Kept(), func(o *source.Outbox) bool { return o.StreamName == name }) {
			continue
		}
		begins := s.At.Add(-info.Config.MaxAge)
		if info.State.Msgs > 0 { // max_age may have been raised after ids were removed
			begins = info.State.FirstTime
		}
		if since := begins.Add(-idsOutlast); since.After(from.idsKeptSince) {
			from.idsKeptSince = since
		}
	}
	return from
}

// nextStep returns what to do about a consumer in trouble. The command is "" if none helps.
// The advice has every sentence that applies before the switch, and then that of the first matching case. A loss comes first, and its command
// replaces tidegate consumers show.
func (c *Consumer) nextStep(from origin, now time.Time) (advice, command string) {
	const readAgain = "Events that have reached max_deliver are still in the stream. To get them, fix the handler, delete the JetStream consumer, " +
		"and create it again without max_deliver. It must skip the ids that it has processed."
	var sentences []string
	if c.Kind == Inbox && c.State == Stopped {
		sentences = append(sentences, "Start the consumer, or remove it if it is retired ("+c.command("forget")+").")
	}
	if c.Wait != nil {
		sentences = append(sentences, c.Wait.Advice())
	}
	if c.wasSkipped() {
		after := uint64(max(c.notes[inboxnote.SkippedAfter], 0))
		sentences = append(sentences, "Give each set of subjects its own consumer name.", inboxnote.RewindAdvice(c.Name, after))
	}
	givenUpInStream := c.GivenUp > 0 && c.durable != nil && c.durable.NumRedelivered > c.durable.NumAckPending
	if givenUpInStream {
		sentences = append(sentences, readAgain)
	}

	givenUpAndGone := c.GivenUp > 0 && !givenUpInStream
	if c.State != Reading {
		command = c.command("show")
	}
	switch {
	case c.Lost || c.Dropped > 0 || givenUpAndGone:
		if len(sentences) == 0 {
			sentences = append(sentences, "First make sure that the consumer works.")
		}
		advice, command = from.restore(c.LostSince)
	case c.wasSkipped():
		command = ""
	case c.hasRival():
		advice = "Unless this is a rolling update, give each set of subjects its own consumer name."
		command = ""
	case c.mismatch != "":
		advice = "Correct the consumer's filter, or the outbox's subject in the configuration. Stored messages keep their subjects."
	case c.used(now) > warnAt:
		advice = "Raise the stream's max_age to gain time, and look at the consumer's oldest event."
	case c.Failing > 0:
		advice = "Look at the event on which its handler fails."
	case c.State == Paused:
		advice = "Resume the consumer before its events expire."
	case len(sentences) == 0:
		advice = "Check that the consumer runs, and look at its oldest event."
	}
	return strings.TrimSpace(strings.Join(append(sentences, advice), " ")), command
}

// restore returns how to get back the events that were stored since a time, which is zero if it is not known.
// If the stream has both published tables and an outbox that keeps its rows, the command is the replay. With neither, it is "".
func (o origin) restore(lostSince time.Time) (advice, command string) {
	var sentences []string
	if o.deletesRows {
		sentences = append(sentences, "The events of an outbox that does not keep its rows cannot be published again.")
	}
	if len(o.tables) > 0 {
		sentences = append(sentences, "For each table that it reads, tidegate snapshot sends the present rows again, to all consumers.")
		command = "tidegate snapshot " + shquote.Word(o.tables[0])
	}
	if o.keepsRows {
		advice, command = replay(lostSince, o.idsKeptSince)
		sentences = append(sentences, advice)
	}
	return strings.Join(sentences, " "), command
}

// replay returns the advice and the command for a replay. If that would publish events whose ids other consumers may have removed, the command
// has --dry-run. lostSince is zero if it is not known.
func replay(lostSince, idsKeptSince time.Time) (advice, command string) {
	const keepsIDs = "A replay publishes the lost events that the outbox still has. They keep their ids, so a consumer that stores ids skips those it has applied."
	text := func(at time.Time) string { return at.UTC().Format(time.RFC3339) }
	since := lostSince.Add(-createdBefore)
	switch {
	case lostSince.IsZero():
		return keepsIDs + " It is not known when the loss began, so the command goes back as far as consumers keep ids.",
			"tidegate replay --since " + text(idsKeptSince)
	case since.Before(idsKeptSince):
		return "Other consumers may have removed the ids from before " + text(idsKeptSince) + ", and would apply those events twice. " +
				"Leave out --dry-run only if they keep ids for longer, or give that time to --since.",
			"tidegate replay --since " + text(since) + " --dry-run"
	}
	return keepsIDs, "tidegate replay --since " + text(since)
}

// NextIsShow reports whether the next step is only to look at the consumer.
func (c *Consumer) NextIsShow() bool { return c.Next == c.command("show") }

// command returns a subcommand of tidegate consumers for this consumer.
func (c *Consumer) command(verb string) string {
	command := "tidegate consumers " + verb + " " + shquote.Word(c.Name)
	if c.db != nil && c.db.Named {
		bare, _ := config.WithoutPasswords(c.db.url)
		command += " --inbox-url " + shquote.Word(bare)
	}
	return command
}
