package chaos_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

func (s *migrations) of(r *relation) []*mirror.Message { return s.stream.Of(s.t, "public."+r.name) }

// flows waits for something that needs no fix.
func (s *migrations) flows(what string, done func() bool) {
	s.t.Helper()
	for deadline := testkit.NewDeadline(fixPatience); !s.exited() && !done(); s.pass(50 * time.Millisecond) {
		if deadline.Passed(1) {
			status, _ := s.tidegate("status")
			s.t.Fatalf("not within %v: %s\n%s", fixPatience, what, status)
		}
	}
}

// awaitOutbox waits until more messages are stored than the outbox has rows now.
func (s *migrations) awaitOutbox() {
	s.t.Helper()
	rows := uint64(s.Rows(s.t))
	s.flows("the outbox is published", func() bool { stored, _ := s.Stored(); return stored > rows })
}

// awaitChange waits until one more change of a table is published.
func (s *migrations) awaitChange(r *relation) {
	s.t.Helper()
	from := len(s.of(r))
	if len(r.only) > 0 { // a migration may have left hardly a row that it selects
		return
	}
	s.flows("changes of "+r.name+" are published", func() bool {
		return slices.ContainsFunc(s.of(r)[from:], func(m *mirror.Message) bool { return m.Marker == "" && m.Action != "existing" })
	})
}

// checkMessages checks that no new message has an unlisted column, or is about another table. No step truncates a published table.
func (s *migrations) checkMessages() {
	for _, r := range s.relations {
		messages := s.of(r)
		for _, m := range messages[r.checked:] {
			origin, has := m.Properties["origin"]
			wrong := m.Marker == "truncated" || has && origin != r.name
			for _, value := range []string{secretText, secretLongitude, foreignRow} {
				wrong = wrong || strings.Contains(string(m.Body), value)
			}
			for name := range m.Properties {
				wrong = wrong || !r.everListed[name]
			}
			if wrong {
				s.t.Fatalf("message %d has an unlisted column, or is not about %s: %s %s %s", m.Sequence, r.name, m.Subject, m.ID, m.Body)
			}
		}
		r.checked = len(messages)
	}
}

// difference describes the first consumer that differs from its table, or returns "". A consumer has all messages that match the
// filters of the present configuration.
func (s *migrations) difference() string {
	for _, r := range s.relations {
		query, problem := s.published(r)
		if problem != "" {
			return r.name + " is reported as streaming, but " + problem
		}
		messages := slices.DeleteFunc(slices.Clone(s.of(r)), func(m *mirror.Message) bool { return !strings.HasPrefix(m.Subject, r.prefix) })
		if d := differs(messages, nil, mirror.Select(s.t, s.URL, query)); d != "" {
			return "the consumer of " + r.name + " " + d
		}
		if r.place == "" {
			continue
		}
		out, err := s.tidegate("area", "--bbox", areaBox, "--table", "public."+r.name)
		s.check(err)
		messages = slices.DeleteFunc(messages, unmatched(strings.Fields(out)))
		query += " AND " + r.placeSQL() + " && ST_MakeEnvelope(" + areaBox + ", 4326)"
		if d := differs(messages, inArea, mirror.Select(s.t, s.URL, query)); d != "" {
			return "the consumer of an area of " + r.name + " " + d
		}
	}
	return ""
}

// published returns the query for the rows that consumers must have, or why the configuration does not fit the table.
func (s *migrations) published(r *relation) (query, problem string) {
	key := r.key
	if key == nil {
		key = testkit.Column[string](s.t, s.URL, `SELECT attname::text FROM pg_index, unnest(indkey) WITH ORDINALITY AS k (number, n), pg_attribute
			WHERE indrelid = $1::text::regclass AND indisprimary AND attrelid = indrelid AND attnum = number ORDER BY n`, r.name)
	}
	switch len(key) {
	case 0:
		return "", "it has no key"
	case 1:
		query = "SELECT " + key[0] + " AS key"
	default:
		query = "SELECT ARRAY[" + strings.Join(key, "::text, ") + "::text]::text AS key"
	}
	for as, from := range r.listed {
		if query += ", " + from + " AS " + as; !r.has(from) {
			return "", "it has no column " + from
		}
	}
	if r.place != "" {
		query += ", ST_AsGeoJSON(" + r.placeSQL() + ", 7)::json AS geometry"
	}
	query += " FROM " + r.name + " WHERE true"
	for name, values := range r.only {
		if !r.has(name) {
			return "", "it has no column " + name
		}
		query += fmt.Sprintf(" AND (%s::text IN (%s) OR %[1]s IS NULL AND %[3]v)", name, strings.Join(values, ", "), slices.Contains(values, "null"))
	}
	return query, ""
}

func (r *relation) placeSQL() string {
	return fmt.Sprintf("ST_Transform(ST_SetSRID(%s::geometry, coalesce(nullif(ST_SRID(%[1]s), 0), %d)), 4326)", r.place, r.srid)
}

// unmatched returns a function that reports whether a message matches none of the subject filters.
func unmatched(filters []string) func(*mirror.Message) bool {
	var patterns []string
	for _, filter := range filters {
		patterns = append(patterns, strings.NewReplacer(`\*`, `[^.]+`, ">", ".+").Replace(regexp.QuoteMeta(filter)))
	}
	matches := regexp.MustCompile("^(" + strings.Join(patterns, "|") + ")$")
	return func(m *mirror.Message) bool { return !matches.MatchString(m.Subject) }
}

// differs describes one row in which a consumer of the messages differs from want, or returns "".
func differs(messages []*mirror.Message, wanted func(*mirror.Message) bool, want map[string]mirror.Row) string {
	got := mirror.Apply(messages, wanted)
	keys := mirror.Differing(got, want)
	if len(keys) == 0 {
		return ""
	}
	key := keys[0]
	return fmt.Sprintf("has %d rows, the table %d; key %s is %v, want %v, after%s", len(got), len(want), key, got[key], want[key], mirror.History(messages, key))
}
