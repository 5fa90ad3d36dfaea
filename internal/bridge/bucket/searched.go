package bucket

import (
	"hash/maphash"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// searched remembers which rows have a message in a part of a stream that was read for an earlier request. A repair has a request for each
// outbox. Without this, each of them would read the messages of all earlier ones.
type searched struct {
	part sequences
	// compared is that of the requests. After another comparison, the same sequences may be those of a recreated stream.
	compared *parking.StreamEnd
	seed     maphash.Seed
	// rows holds a hash of each row with a message there, except for the tables in unlisted. A collision only causes a needless search.
	rows map[uint64]struct{}
	// unlisted holds the tables about whose rows it says nothing.
	unlisted map[string]bool
}

// mostListed limits searched.rows.
const mostListed = 200_000

func newSearched(after uint64, compared *parking.StreamEnd) *searched {
	return &searched{part: sequences{after, after}, compared: compared, seed: maphash.MakeSeed(), rows: map[uint64]struct{}{}, unlisted: map[string]bool{}}
}

// add notes a row's message. After one of a replay, the table has to be searched in full: see StoredRows.overtaken.
func (s *searched) add(id *event.MsgID, isFromReplay bool) {
	switch {
	case s.unlisted[id.Table]:
	case isFromReplay || len(s.rows) >= mostListed:
		s.unlisted[id.Table] = true
	default:
		s.rows[s.hash(id.Table, id.Key)] = struct{}{}
	}
}

// rulesOut reports whether the part has no message of any row of a request. A wrong true would store a row twice.
func (s *searched) rulesOut(r *parking.Request) bool {
	if s.unlisted[r.Table] {
		return false
	}
	for _, key := range r.Keys {
		if _, has := s.rows[s.hash(r.Table, key)]; has {
			return false
		}
	}
	return true
}

func (s *searched) hash(table, key string) uint64 {
	return maphash.Comparable(s.seed, [2]string{table, key})
}
