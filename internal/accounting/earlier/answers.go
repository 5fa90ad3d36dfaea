package earlier

import (
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
)

// answers caches what one call of CheckIDs has read about other sources. Each outbox is compared with every name in its stream. Without the
// cache, the number of requests would grow with the square of the number of outboxes.
type answers struct {
	here memo[struct{}, owner.Server]
	// entries caches the entries of the bucket whose keys match a pattern, by that pattern. candidates finds other sources in them.
	entries memo[string, []*publish.Message]
	sources memo[nameInStream, *otherSource]
	// pollers caches, for the name of another source, the PostgreSQL server that it was last polled from.
	pollers  memo[string, poller]
	mappings memo[publishedName, string]
}

type nameInStream struct {
	name   publishedName
	stream string
}

// poller says from which PostgreSQL server a source was last polled, and whether it still is: see owner.PolledFrom.
type poller struct {
	server  owner.Server
	running bool
}

// memo holds the answers to one kind of question. The zero value is ready for use.
type memo[K comparable, V any] struct{ known map[K]V }

// ask returns the remembered answer for key. If there is none, it calls read, and remembers the result. After an error it remembers
// nothing, so the next call reads again.
func (m *memo[K, V]) ask(key K, read func() (V, error)) (V, error) {
	if answer, ok := m.known[key]; ok {
		return answer, nil
	}
	answer, err := read()
	if err != nil {
		return answer, err
	}
	if m.known == nil {
		m.known = map[K]V{}
	}
	m.known[key] = answer
	return answer, nil
}
