package parking

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// List returns the rows of a source in the bucket, without their content, in the order in which they were parked. It needs
// neither PostgreSQL nor a bridge. If the bucket does not exist it returns none.
func List(ctx context.Context, c *publish.Conn, source string) ([]*Row, error) {
	bucket, err := c.OpenParkedBucket(ctx, Prefixes(source)...)
	if lost := (*publish.LostError)(nil); errors.As(err, &lost) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return ReadRows(ctx, c, bucket, source, &publish.Checkpoint{})
}

// ReadRows is List for a bucket that is open. It returns a *publish.LostError if rows are missing that the checkpoint counts,
// because a parked row may exist nowhere else. The result has resolved rows too, but no revived ones: see Settled. A single damaged entry, or one
// of a newer format, fails the call.
func ReadRows(ctx context.Context, c *publish.Conn, bucket *publish.Stream, source string, cp *publish.Checkpoint) (rows []*Row, err error) {
	settled, err := ReadSettled(ctx, c, source)
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) { // ReadKeys reports that as a loss
		return nil, err
	}
	entries, err := latestEntries(ctx, c, bucket, Rows(source))
	if err != nil {
		return nil, err
	}

	known := 0
	for _, e := range entries {
		r, err := Decode(source, e)
		if err != nil {
			return nil, err
		}
		if r == nil || settled.IsRevived(r) {
			continue
		}
		if err := r.CheckState(); err != nil {
			return nil, err
		}
		rows = append(rows, r)
		// The checkpoint may have counted a row that was parked before it, and was not resolved until after it.
		if r.Queue <= cp.Parked.Upto && (r.State.Unresolved() || r.Revision > cp.Parked.Upto) {
			known++
		}
	}

	if known < cp.Parked.Rows {
		gone := cp.Parked.Rows - known
		return nil, &publish.LostError{
			Stream: bucket.Name, From: 1, To: cp.Parked.Upto,
			Reason: fmt.Sprintf("%d of %s %s deleted or overwritten",
				gone, units.Count(cp.Parked.Rows, "parked row", "parked rows"), units.Agree(gone, "is gone: its key was", "are gone: their keys were")),
		}
	}
	slices.SortFunc(rows, func(a, b *Row) int { return cmp.Compare(a.Queue, b.Queue) })
	return rows, nil
}

// mostMoved bounds how long latestEntries follows a bridge that keeps writing.
const mostMoved = 100

// latestEntries returns the entries whose keys match a pattern, in the order in which they were written. A key that is written again during
// the reading moves beyond its end, so the entries after that are read too. It stops without an error after mostMoved of those.
func latestEntries(ctx context.Context, c *publish.Conn, bucket *publish.Stream, pattern string) (all []*publish.Message, err error) {
	var last uint64
	for e, err := range bucket.ReadKeys(ctx, pattern) {
		if err != nil {
			return nil, err
		}
		all = append(all, e)
		last = e.Seq
	}
	for range mostMoved {
		e, err := c.Next(ctx, pattern, last)
		if e == nil {
			return all, err
		}
		all = slices.DeleteFunc(all, func(old *publish.Message) bool { return old.Subject == e.Subject })
		e.Data = nil
		all = append(all, e)
		last = e.Seq
	}
	return all, nil
}

// CheckState returns an error if the row has a state of a newer format. Such a row must not count as resolved.
func (r *Row) CheckState() error {
	if r.State.Unresolved() || r.State == Discarded || r.State == Released {
		return nil
	}
	return Newer(BucketKey(r.Source, r.Name), fmt.Sprintf("state %q", r.State))
}

// Newer returns the error for an entry of a newer format. unknown is what this program does not know in it.
func Newer(key, unknown string) error {
	return &exitcode.Error{
		Code: exitcode.NATS,
		Err:  fmt.Errorf("read key %s of KV bucket %s: a newer tidegate has written it: this program does not know %s", key, publish.ParkedBucket, unknown),
		Hint: "run the tidegate version that wrote it. Do not delete it",
	}
}

// Find returns the row that ref names: by its name, by the number that List shows (Queue), or as "schema.table:id". If several
// rows have had the id, it prefers an unresolved one. It returns nil if there is none. If several rows match equally, the error wraps
// ErrAmbiguous.
func Find(rows []*Row, ref string) (*Row, error) {
	var found []*Row
	for _, r := range rows {
		if r.isNamedBy(ref) {
			found = append(found, r)
		}
	}
	if unresolved := slices.DeleteFunc(slices.Clone(found), func(r *Row) bool { return !r.State.Unresolved() }); len(unresolved) > 0 {
		found = unresolved
	}
	if len(found) > 1 {
		return nil, fmt.Errorf("%s: %w: use a number instead, %d or %d", ref, ErrAmbiguous, found[0].Queue, found[1].Queue)
	}
	if len(found) == 0 {
		return nil, nil
	}
	return found[0], nil
}

func (r *Row) isNamedBy(ref string) bool {
	if r.Name == ref || fmt.Sprint(r.Queue) == ref {
		return true
	}
	id, ofTable := strings.CutPrefix(ref, r.Table+":")
	return ofTable && short(id) == r.ID
}

// ErrAmbiguous means that a reference names several rows.
var ErrAmbiguous = errors.New("several parked rows have this id")

// Precedes reports whether r is to be published before another row of its queue. The bucket stores the rows of different aggregates in any
// order, so a row that a correction has moved here is placed by its position, if both have one.
func (r *Row) Precedes(other *Row) bool {
	mayHaveMoved := r.Late == event.LateRepair || other.Late == event.LateRepair
	if mayHaveMoved && !r.Position.IsZero() && !other.Position.IsZero() {
		return r.Position.Compare(other.Position) < 0
	}
	return r.Queue < other.Queue
}

// Blocker returns the number (Queue) of the first parked row that r waits behind; 0 if there is none.
// rows must be in the order of List.
func Blocker(rows []*Row, r *Row) uint64 {
	if !r.State.Unresolved() {
		return 0
	}
	// A marker, and every row behind one, waits for all earlier rows of its table.
	atMarker := slices.ContainsFunc(rows, func(m *Row) bool {
		isOpenMarker := m.Marker && m.State.Unresolved()
		return isOpenMarker && m.Table == r.Table && m.Queue <= r.Queue
	})
	for _, other := range rows {
		if other.State != Parked || !other.Precedes(r) {
			continue
		}
		sameAggregate := r.Aggregate != "" && other.Aggregate == r.Aggregate
		if sameAggregate || (atMarker && other.Table == r.Table) {
			return other.Queue
		}
	}
	return 0
}

// Short returns a reason without the name of the row, which is shown next to it.
func (r *Row) Short(reason string) string {
	return strings.TrimPrefix(reason, pinned.OfRow(r.ID, r.Table))
}

// Readable returns a stored reason in the words for people.
func Readable(reason string) string {
	return strings.Replace(reason, pinned.CheckMessage+pinned.WholeMessage+pinned.HasSize, "the message has ", 1)
}
