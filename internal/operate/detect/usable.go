package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// Usable divides finds into those that one configuration can publish, and the others.
func Usable(finds []Find, polls bool) (usable []Find, skipped []Skipped) {
	for _, f := range finds {
		if reason := f.whyUnusable(finds, polls); reason != "" {
			skipped = append(skipped, Skipped{f, reason})
		} else {
			usable = append(usable, f)
		}
	}
	return usable, skipped
}

// whyUnusable returns why the table cannot be in one configuration with all finds, or "".
// If all finds are unlogged, they stay, with the note of noteLimitations.
func (f *Find) whyUnusable(all []Find, polls bool) string {
	isLogged := func(f Find) bool { return !f.Unlogged }
	marks := func(f Find) bool { return f.Marks }

	switch {
	case strings.Contains(f.Table, `"`):
		return "its name contains a double quote, which outboxes[].table does not allow: rename it"
	case !polls && f.Unlogged && slices.ContainsFunc(all, isLogged):
		return "it is unlogged, so a slot never sees its rows: run ALTER TABLE ... SET LOGGED, which locks it during a rewrite"
	case polls && f.NotPolled != "":
		return "it cannot be polled: " + sqlcaution.Append(f.NotPolled)
	case polls && !f.Marks && slices.ContainsFunc(all, marks): // poll.published applies to all outboxes
		return "polling would have to delete its rows, but marks those of the other outboxes: " +
			"add a column published_at timestamptz, or " + f.secondFile()
	}
	return ""
}

// secondFile returns the advice to publish the table as a source of its own.
func (f *Find) secondFile() string {
	return "write a second file with --outbox " + shquote.Word(f.Table) + " and give it its own source.name"
}

// NeedPolling returns why the finds should be polled although a slot is possible, or "": one of them has rows that must wait,
// or is Inherited, polling can publish all of them, and none is Streamed.
func NeedPolling(finds []Find) string {
	if !canPollAll(finds) || slices.ContainsFunc(finds, func(f Find) bool { return f.Streamed }) {
		return ""
	}

	const polled = ", so the outboxes are polled (source.kind: poll)."
	for _, f := range finds {
		switch {
		case f.Inherited:
			return "Other tables inherit from " + f.Table + ". A slot would not send their rows" + polled
		case f.Waits != "":
			return "Table " + f.Table + " can have " + f.Waits + ". A slot cannot hold them" + polled
		}
	}
	return ""
}

func canPollAll(finds []Find) bool {
	polled := make([]Find, len(finds))
	for i, f := range finds {
		polled[i] = f.For(true)
	}
	_, skipped := Usable(polled, true)
	return len(skipped) == 0
}

// WithoutWaiting skips the finds whose rows a slot would publish early or never, and that polling could publish with a configuration
// of their own. Those that are Streamed stay.
func WithoutWaiting(finds []Find) (rest []Find, skipped []Skipped) {
	for _, f := range finds {
		if f.Waits == "" || f.NotPolled != "" || f.Streamed {
			rest = append(rest, f)
			continue
		}
		reason := "it can have " + f.Waits + ", which only polling holds, and the other tables need a slot: " +
			f.secondFile() + ", or, if no row has to wait, add --source-kind wal"
		skipped = append(skipped, Skipped{f, reason})
	}
	return rest, skipped
}
