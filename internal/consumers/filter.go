package consumers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
)

// checkFilters finds the consumers whose filters match no subject of the source, and no message of their stream.
// It sets their mismatch, which is a warning, only if the stream cannot store such a message either. In doubt, it sets unknown.
func (s *survey) checkFilters(ctx context.Context) {
	search := messageSearch{survey: s, found: map[[2]string]bool{}}
	published := map[string][]string{}
	for _, o := range s.reader.Source.All() {
		for _, filter := range o.Filters() {
			published[o.StreamName] = append(published[o.StreamName], s.reader.Source.Config.SubjectsWithin(o.StreamName, filter)...)
		}
	}
	for _, c := range s.Consumers {
		stream, own := s.streams[c.Stream], slices.Compact(slices.Sorted(slices.Values(published[c.Stream])))
		if stream == nil || c.unknown != "" || !c.mayGetNothing(&stream.Config, own) {
			continue
		}
		found, err := search.finds(ctx, c)
		mismatch := fmt.Sprintf("its filter %s matches no subject of this source (%s)", some(c.Subjects), some(own))
		switch {
		case found:
		case err != nil:
			c.unknown = mismatch + ", and the stream was not searched for other messages: " + err.Error()
		case overlap(c.Subjects, stream.Config.Subjects): // another publisher or a subject mapping may yet store one
			c.unknown = mismatch + ", and no message in the stream"
		default:
			c.mismatch = mismatch + ", so it gets no events"
		}
	}
}

// mayGetNothing reports whether the consumer's filters miss the source's own subjects, and nothing shows that they are meant for others.
// own holds the subjects that the source publishes to this stream. True only makes checkFilters search the stream, and false ends the check.
func (c *Consumer) mayGetNothing(stream *jetstream.StreamConfig, own []string) bool {
	if len(c.Subjects) == 0 || len(own) == 0 || overlap(c.Subjects, own) {
		return false
	}
	if stream.SubjectTransform != nil || len(stream.Sources) > 0 { // it stores other subjects than it takes
		return false
	}
	taken := event.IntersectSubjects(c.Subjects, stream.Subjects)
	if len(taken) == 0 {
		return true
	}
	hasRead := c.durable != nil && c.durable.Delivered.Consumer > 0
	if hasRead && stream.Retention != jetstream.LimitsPolicy { // its messages are removed when it acknowledges them
		return false
	}
	return !slices.ContainsFunc(taken, func(subject string) bool { return !overlap([]string{subject}, namespaces(own)) })
}

// namespaces returns, for each subject, everything below the tokens before its first wildcard: outbox.> for outbox.*.*.
func namespaces(subjects []string) (all []string) {
	for _, subject := range subjects {
		tokens := strings.Split(subject, ".")
		if i := slices.IndexFunc(tokens, func(token string) bool { return token == "*" || token == ">" }); i >= 0 {
			tokens = tokens[:i]
		}
		all = append(all, strings.Join(append(tokens, ">"), "."))
	}
	return all
}

func overlap(a, b []string) bool { return len(event.IntersectSubjects(a, b)) > 0 }

// some returns the first subjects of a list as text.
func some(subjects []string) string {
	const shown = 3
	if len(subjects) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(subjects[:shown], ", "), len(subjects)-shown)
	}
	return strings.Join(subjects, ", ")
}

// messageSearch asks once for each stream and filter whether a message is stored, and asks no more after an error.
type messageSearch struct {
	survey *survey
	found  map[[2]string]bool
	failed error
}

// finds reports whether the consumer's stream has a message for one of its filters.
func (m *messageSearch) finds(ctx context.Context, c *Consumer) (bool, error) {
	if c.OldestSequence > 0 {
		return true, nil
	}
	for _, filter := range c.Subjects {
		key := [2]string{c.Stream, filter}
		if _, asked := m.found[key]; !asked {
			if err := m.ask(ctx, key); err != nil {
				return false, err
			}
		}
		if m.found[key] {
			return true, nil
		}
	}
	return false, nil
}

// ask sets m.found for key, which is a stream and a filter. After an error, the key stays absent.
func (m *messageSearch) ask(ctx context.Context, key [2]string) error {
	if m.failed != nil {
		return m.failed
	}
	if m.survey.reader.Background && len(m.found) >= mostLookups {
		return errors.New("too many consumers have such a filter")
	}
	message, err := m.survey.conn.NextMessage(ctx, key[0], key[1], 0)
	if err != nil {
		m.failed = err
		return err
	}
	m.found[key] = message != nil
	return nil
}
