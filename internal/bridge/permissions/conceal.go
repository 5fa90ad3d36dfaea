package permissions

import (
	"errors"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
	"github.com/tidegate-cdc/tidegate/publish"
)

// patterns holds the wildcard subjects of all outboxes and tables.
type patterns []string

func patternsOf(src *source.Source) (all patterns) {
	for _, o := range src.All() {
		if o.Refused == nil {
			all = append(all, o.Filters()...)
		}
	}
	return all
}

// describe returns a subject in a form that has no value of a row, such as the id of its aggregate.
func (all patterns) describe(subject string) string {
	// No row can choose a subject of the server. A template that begins with {h3} can give $all.
	isRequest := strings.HasPrefix(subject, "_INBOX") || strings.HasPrefix(subject, "$") && !strings.HasPrefix(subject, changes.All)
	if isRequest || slices.Contains(all, subject) {
		return subject
	}
	if i := slices.IndexFunc(all, func(pattern string) bool { return wildcard.Matches(pattern, subject) }); i >= 0 {
		return all[i] + " (one of these subjects; the log names it)"
	}
	return "a subject that the log names"
}

// Conceal returns err for the routes that need no login. If NATS has refused the subject of a row, or no stream takes it, the text is a new one
// that names its pattern. The result wraps err.
func (w *Watcher) Conceal(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e, ok := errors.AsType[*publish.NotCoveredError](err); ok {
		if shown := w.patterns.describe(e.Subject); shown != e.Subject {
			return concealedError{err, "check message: stream " + e.Stream + " has no subject that covers " + shown}
		}
	}
	if subject := refusedSubject(err); subject != "" {
		if shown := w.patterns.describe(subject); shown != subject {
			return concealedError{err, deniedError(shown).Error()}
		}
	}
	return err
}

type concealedError struct {
	err  error
	text string
}

func (e concealedError) Error() string { return e.text }
func (e concealedError) Unwrap() error { return e.err }
