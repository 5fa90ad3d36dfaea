package consumers

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

const moreWithURL = "for more, add --inbox-url"

// addReaders lists the inboxes that have a temporary JetStream consumer. One that has none may still exist: its reader is deleted
// when it stops, and after some idle minutes.
func (s *survey) addReaders(all []*jetstream.ConsumerInfo) {
	for _, info := range all {
		name, isInbox := strings.CutPrefix(info.Config.Description, pinned.InboxReader)
		c := &Consumer{Identity: Identity{Name: name, Kind: Inbox, Stream: info.Stream, ByURL: true}, State: Reading, Subjects: filtersOf(info)}
		if isInbox && info.Config.Durable == "" && !slices.ContainsFunc(s.OnlyInNATS, c.isSame) {
			s.OnlyInNATS = append(s.OnlyInNATS, c)
		}
	}
}

func (c *Consumer) isSame(other *Consumer) bool {
	return c.Name == other.Name && c.Kind == other.Kind && c.Stream == other.Stream
}

// dropKnownReaders leaves only the readers whose tables were not found.
func (s *survey) dropKnownReaders() {
	s.OnlyInNATS = slices.DeleteFunc(s.OnlyInNATS, func(c *Consumer) bool { return slices.ContainsFunc(s.Consumers, c.isSame) })
	slices.SortFunc(s.OnlyInNATS, func(a, b *Consumer) int { return cmp.Compare(a.Name, b.Name) })
}

// readerLevel returns the level and the problem of an inbox of which only the filters are known.
func (c *Consumer) readerLevel() (Level, string) {
	if c.mismatch != "" {
		return Warn, c.mismatch
	}
	return Unknown, moreWithURL
}
