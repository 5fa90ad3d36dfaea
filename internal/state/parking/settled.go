package parking

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Settled records which revisions of a source's rows and requests need no more work: all up to Upto, except Open.
//
// nats-server writes no tombstone for a revision that was overwritten. After a crash it reads its files again, and keeps the newest
// revision of each key that has none. So a key that was overwritten and then purged comes back with an older value: a released row
// as parked, a finished request without its answer. Settled identifies such revived entries. It is saved before entries are purged,
// and its own key is never purged.
type Settled struct {
	Upto uint64 `json:"upto"`
	// Open holds the revisions of unresolved rows and unfinished requests, in ascending order.
	Open []uint64 `json:"open,omitempty"`

	version kvrecord.Version
}

// settledRecord is among the answers, which every bridge may write.
func settledRecord(source string) kvrecord.Record[Settled] {
	key := SettledKey(source)
	return kvrecord.Record[Settled]{Key: key, Holds: "the record of which parked rows and requests are finished", Step: "run: " + kvrecord.DeleteCommand(key)}
}

// ReadSettled returns the record of a source, which is empty if none was saved. Read it before the rows: a later record may cover
// the revision of a row that was written again in between.
func ReadSettled(ctx context.Context, c *publish.Conn, source string) (*Settled, error) {
	record := settledRecord(source)
	e, err := c.Get(ctx, record.Key)
	if err != nil || e == nil {
		return &Settled{}, err
	}
	s, version, err := record.Decode(e)
	if err != nil {
		return nil, err
	}
	s.version = version
	if s.Upto >= e.Seq { // the bucket was set back or renumbered, so these revisions belong to other entries
		s.Upto, s.Open = 0, nil
	}
	return &s, nil
}

// Covers reports whether the row or request with a revision needs no more work.
func (s *Settled) Covers(revision uint64) bool {
	_, open := slices.BinarySearch(s.Open, revision)
	return revision <= s.Upto && !open
}

// IsRevived reports whether r is an old revision of a row that was resolved and removed.
func (s *Settled) IsRevived(r *Row) bool { return r.State.Unresolved() && s.Covers(r.Revision) }

// bytesOfRevision is more than one element of Open takes as JSON.
const bytesOfRevision = 24

// Advance saves that all revisions up to last are settled, except open. If those do not fit into a message, Upto ends before the
// rest. The error is publish.ErrChanged if another instance has saved a record since s was read. It saves nothing if Upto would go back, or if
// the record's own entry is the only new revision. s changes only after a write.
func (s *Settled) Advance(ctx context.Context, c *publish.Conn, source string, last uint64, open []uint64) (err error) {
	next := Settled{Upto: last, Open: slices.Sorted(slices.Values(open))}
	if most := max(0, c.MaxEntry()-perEntry) / bytesOfRevision; len(open) > most {
		next.Upto, next.Open = min(last, next.Open[most]-1), next.Open[:most]
	}
	coversLess := next.Upto < s.Upto
	nothingWrittenSince := last == s.version.Revision && last == s.Upto+1
	if coversLess || nothingWrittenSince {
		return nil
	}
	if next.version, err = settledRecord(source).Write(ctx, slotlock.None, c, next, s.version); err == nil {
		*s = next
	}
	return err
}

// SettledKey returns the key of a source's Settled.
func SettledKey(source string) string { return answerKey + source + ".settled" }
