package missing

import (
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A message may have another key than its row has now: format 1 wrote no created_at, and that column can be mapped, unmapped or retyped.
// Ids can be reused, so such a message belongs to the row with its id only if the row is old enough. Both must also have the same aggregate,
// unless a record shows that the column was mapped or unmapped.

// zoneSlack is how far a created_at may be ahead of the clock of NATS, because a time without a zone counts as UTC in a key.
const zoneSlack = 15 * time.Hour

// undated returns a key without its created_at.
func undated(key string) string {
	id, _, _ := strings.Cut(key, "@")
	return id
}

// timeOf returns the created_at in a key.
func timeOf(key string) (at time.Time, ok bool) {
	_, text, _ := strings.Cut(key, "@")
	made, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return time.Time{}, false
	}
	return time.UnixMicro(made).UTC(), true
}

// createdBy reports whether a key has a created_at that is not after t.
func createdBy(key string, t time.Time) bool {
	made, ok := timeOf(key)
	return ok && !made.After(t)
}

// storedKey is what identifies the row of a message.
type storedKey struct {
	key string
	// aggregate is a hash of the aggregate's id.
	aggregate uint64
	at        time.Time
}

// isOf reports whether the message belongs to the row with this key and aggregate.
func (k storedKey) isOf(key string, aggregate uint64, as *PublishedAs) bool {
	if k.key == key {
		return true
	}
	// Without created_at, the id alone identifies a row. The mapping of the aggregate may have changed too.
	mappedSince := k.key == undated(key) && as.isRedated(key)
	unmappedSince := key == undated(k.key) && as.OtherIDs && !as.Keys.IsDated()
	if mappedSince || unmappedSince {
		return true
	}
	if k.aggregate != aggregate {
		return false
	}
	storedUndated := k.key == undated(key) && createdBy(key, k.at.Add(zoneSlack))
	return storedUndated || as.MayHaveHad(key, k.key)
}

// IsOf reports whether m, which has the given key, is the message of an event.
func (p PublishedAs) IsOf(m *publish.Message, key string, ev *event.Event) bool {
	_, aggregateID, _ := m.Aggregate()
	return storedKey{key, hashID(aggregateID), m.At}.isOf(string(ev.Key), hashID(ev.AggregateID), &p)
}

func hashID[T string | []byte](aggregateID T) uint64 {
	return uint64(crc32.ChecksumIEEE([]byte(aggregateID)))
}

// joinFormer pairs the messages that no row's key has matched with the rows that had their keys before.
// It removes these messages from b.extra, and also those that it takes for duplicates, which it reports to twice unless the row is outside the
// window. It sets pair.redated of a row that shares only id and aggregate with a message.
func (r *run) joinFormer(b *joined, twice func(side int, f Finding)) {
	if len(b.extra) == 0 {
		return
	}
	byID := map[string][]int{}
	for at, key := range b.keys {
		id := string(r.rowKey(b.pairs[at].side, undated(key)))
		byID[id] = append(byID[id], at)
	}

	// joins gives the message to the first such row that has none. If all have one, it may be a duplicate.
	joins := func(m message) bool {
		var first uint64
		outside := false
		for _, at := range byID[string(r.rowKey(m.side, undated(m.key)))] {
			switch p := &b.pairs[at]; {
			case !m.isOf(b.keys[at], p.aggregateID, &r.found.sides[m.side].As):
				p.redated = p.redated || m.aggregate == p.aggregateID
			case p.seq == 0:
				p.take(&m)
				return true
			case m.key == undated(m.key) && createdBy(b.keys[at], m.at): // otherwise the row may have reused the id
				first, outside = p.seq, p.outside
			}
		}
		if first != 0 && !outside {
			twice(m.side, r.duplicate(&m, first))
		}
		return first != 0
	}
	b.extra = slices.DeleteFunc(b.extra, joins)
}
