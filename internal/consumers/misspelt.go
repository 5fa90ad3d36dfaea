package consumers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/hbollon/go-edlib"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

const (
	// sampleSize is how many messages of a stream are compared with a filter. A list of all subjects could have millions.
	sampleSize = 32
	// spellingLasts is how long the result for a filter is kept in the background.
	spellingLasts = 5 * time.Minute
)

// streamFilter is a subject filter on a stream.
type streamFilter struct{ stream, filter string }

// checkedFilter holds the stored subject that a filter nearly matches. That is "" if it matches a message, or nothing is near.
type checkedFilter struct {
	near string
	at   time.Time
}

// spellingCheck is the search for near subjects in one survey. It asks no more after an error, since it only adds a hint.
type spellingCheck struct {
	*survey
	samples map[string][]string // by stream
	checked map[streamFilter]checkedFilter
	lookups int
	failed  bool
}

// checkSpelling finds the filters that match no stored message, but would with another case or a near spelling.
// It sets the consumer's mismatch, and replaces the less specific one of checkFilters.
func (s *survey) checkSpelling(ctx context.Context) {
	check := spellingCheck{survey: s, samples: map[string][]string{}, checked: map[streamFilter]checkedFilter{}}
	for _, c := range slices.Concat(s.Consumers, s.OnlyInNATS) {
		stream := s.streams[c.Stream]
		// With another retention, the messages of a right filter are gone once they are acknowledged.
		if stream == nil || stream.State.Msgs == 0 || stream.Config.Retention != jetstream.LimitsPolicy {
			continue
		}

		for _, filter := range c.Subjects {
			near := check.nearSubject(ctx, streamFilter{c.Stream, filter})
			if near != "" && !c.takes(near) {
				c.mismatch = fmt.Sprintf("its filter %s matches no stored message, but the stream has %s", filter, withWildcards(near, filter))
				break
			}
		}
	}
	s.reader.checkedFilters = check.checked
}

// nearSubject returns a stored subject that the filter nearly matches, or "", and records that in s.checked. It keeps the result of the last
// Read if the search fails. In the background, it also does so while that result is fresh, or when the lookups are used up.
func (s *spellingCheck) nearSubject(ctx context.Context, f streamFilter) string {
	if known, found := s.checked[f]; found {
		return known.near
	}

	result := s.reader.checkedFilters[f]
	isFresh := s.reader.Background && time.Since(result.at) < spellingLasts
	isTooMuch := s.reader.Background && s.lookups >= mostLookups
	if !isFresh && !isTooMuch {
		if near := s.search(ctx, f); !s.failed {
			result = checkedFilter{near, time.Now()}
		}
	}
	s.checked[f] = result
	return result.near
}

// search asks for the usual variants of a filter, which finds a rare subject too, and then compares a sample.
// It returns the near subject, or "" if the filter itself matches a message or nothing is near. The result counts only if s.failed is false.
func (s *spellingCheck) search(ctx context.Context, f streamFilter) string {
	if s.nextSubject(ctx, f.stream, f.filter, 0) != "" {
		return ""
	}

	for _, variant := range variantsOf(f.filter) {
		if subject := s.nextSubject(ctx, f.stream, variant, 0); subject != "" {
			return subject
		}
	}
	for _, subject := range s.sample(ctx, f.stream) {
		if nearlyMatches(f.filter, subject) {
			return subject
		}
	}
	return ""
}

// sample returns the subjects of some messages from all parts of a stream.
// It reads them once for each survey. An entry is "" if its lookup has failed or found nothing.
func (s *spellingCheck) sample(ctx context.Context, stream string) []string {
	if s.samples[stream] == nil {
		state := s.streams[stream].State
		span := state.LastSeq - state.FirstSeq + 1
		for i := range min(span, sampleSize) {
			// A large prime as the stride visits every message of a small stream, and falls in step with no producer.
			const stride = 2_654_435_761
			s.samples[stream] = append(s.samples[stream], s.nextSubject(ctx, stream, ">", state.LastSeq-1-i*stride%span))
		}
	}
	return s.samples[stream]
}

// nextSubject returns the subject of the first message after a stream sequence that a filter matches, or "".
func (s *spellingCheck) nextSubject(ctx context.Context, stream, filter string, after uint64) string {
	if s.failed {
		return ""
	}
	s.lookups++
	m, err := s.conn.NextMessage(ctx, stream, filter, after)
	s.failed = err != nil
	if m == nil {
		return ""
	}
	return m.Subject
}

// variantsOf returns a filter with one word in another case or number: order_item as OrderItem or order_items, for example.
func variantsOf(filter string) (variants []string) {
	tokens := strings.Split(filter, ".")
	for i, token := range tokens {
		if !isWord(token) {
			continue
		}
		for _, other := range []string{className(token), strings.ToLower(token), strings.ToUpper(token), token + "s", strings.TrimSuffix(token, "s")} {
			if other != token && isNear(token, other) {
				variants = append(variants, strings.Join(slices.Concat(tokens[:i], []string{other}, tokens[i+1:]), "."))
			}
		}
	}
	return variants
}

func className(token string) string {
	words := strings.FieldsFunc(token, isSeparator)
	for i, word := range words {
		words[i] = units.Capital(word)
	}
	return strings.Join(words, "")
}

// nearlyMatches reports whether each token of a filter matches that of a subject, or is near it.
func nearlyMatches(filter, subject string) bool {
	wanted, stored := strings.Split(filter, "."), strings.Split(subject, ".")
	for i, token := range wanted {
		switch {
		case i >= len(stored):
			return false
		case token == ">":
			return true
		case token != "*" && !isNear(token, stored[i]):
			return false
		}
	}
	return len(wanted) == len(stored)
}

// isNear reports whether two tokens probably mean the same. Ids, cells and short words that differ in one character do not.
func isNear(a, b string) bool {
	const shortestTypo, longestWord = 5, 100
	if strings.EqualFold(a, b) {
		return true
	}
	if !isWord(a) || !isWord(b) {
		return false
	}

	a, b = strings.ToLower(className(a)), strings.ToLower(className(b))
	if len(a) > len(b) {
		a, b = b, a
	}
	switch {
	case a == b:
		return true
	case len(a) < 3 || len(b) > longestWord:
		return false
	case b == a+"s", b == a+"es", b == strings.TrimSuffix(a, "y")+"ies":
		return true
	}
	return len(b) >= shortestTypo && edlib.OSADamerauLevenshteinDistance(a, b) == 1
}

func isSeparator(r rune) bool { return r == '_' || r == '-' }

func isWord(token string) bool {
	isOther := func(r rune) bool { return !unicode.IsLetter(r) && !isSeparator(r) }
	return strings.ContainsFunc(token, unicode.IsLetter) && !strings.ContainsFunc(token, isOther)
}

// withWildcards returns a subject with the wildcards of a filter that nearly matches it. That is the filter to use, and it shows no id.
func withWildcards(subject, filter string) string {
	tokens, stored := strings.Split(filter, "."), strings.Split(subject, ".")
	for i, token := range tokens {
		if token != "*" && token != ">" && i < len(stored) {
			tokens[i] = stored[i]
		}
	}
	return strings.Join(tokens, ".")
}
