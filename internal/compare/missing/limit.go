package missing

import (
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/publish"
)

// A limit can remove messages faster than they are read:
//
//	stream  1 2 3 │ 4 5 6 7 │ 8 9 …
//	        read  │ removed │ read
//
// Messages 1 to 3 then show a beginning that is gone, and rows 4 to 7 would seem to be missing.

// catchUpWithLimit keeps such rows of the i-th side from being expected. now is the state of its stream after the read.
func (r *run) catchUpWithLimit(i int, now publish.State) error {
	s, known := r.found.sides[i], &r.Memory.sides[i]
	s.stream.First = now.First

	// An earlier comparison has read the stream up to the jump. The rows that it has found missing must stay missing.
	if known.state.Last > 0 {
		known.coveredBelow = cmp.Or(known.coveredBelow, r.Memory.nextXID)
		return nil
	}

	// Otherwise the comparison goes on as if it had begun now. The earlier messages still show that their rows are stored.
	firsts, err := r.firstMessagesFrom(i, now.First)
	known.firsts = nil
	for _, m := range firsts {
		r.noteIfFirst(&m)
	}
	known.beganAnewAt = now.First
	return err
}

// firstMessagesFrom returns, from the temporary files, the first messages of the i-th side at or after a stream sequence.
func (r *run) firstMessagesFrom(i int, from uint64) (firsts []message, err error) {
	keepLowest := func() {
		slices.SortFunc(firsts, func(a, b message) int { return cmp.Compare(a.seq, b.seq) })
		firsts = firsts[:min(len(firsts), maxFirsts)]
	}

	for bucket := range buckets {
		taken := 0 // a bucket has its messages in order, so its later ones cannot be among the first
		err := r.Memory.messages.read(bucket, messageNumbers, func(n []uint64, key []byte) error {
			if taken == maxFirsts {
				return nil
			}
			if m := messageOf(n, key); m.side == i && m.seq >= from && r.found.sides[i].canBeginAt(&m) {
				firsts = append(firsts, m)
				taken++
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		keepLowest()
	}
	return firsts, nil
}
