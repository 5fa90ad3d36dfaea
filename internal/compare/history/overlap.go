package history

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/tidegate-cdc/tidegate/publish"
)

// overlapLimit is how many of a stream's last sequences an Overlap covers. Each takes 16 bytes of memory.
const overlapLimit = 4_000_000

// Overlap holds the events that a stream has from the source's former database. If logical replication has filled the present one, its
// slot may send their rows again, with positions that say nothing about the stored ones. One goroutine at a time may use it.
type Overlap struct {
	seed maphash.Seed
	// events is sorted by hash.
	events []hashedEvent
}

type hashedEvent struct{ hash, seq uint64 }

// Row identifies an outbox row in any database that has it.
type Row struct{ Table, Key, AggregateType, AggregateID string }

// ReadOverlap reads the source's events up to a stream sequence. The result is empty for a stream that limits the messages of each
// subject: if only the rows that it has removed were published again, they would replace newer ones.
// Only the last overlapLimit sequences are read.
func ReadOverlap(ctx context.Context, st *publish.Stream, source string, upTo uint64) (*Overlap, error) {
	o := &Overlap{seed: maphash.MakeSeed()}
	if st.MaxMsgsPerSubject > 0 {
		return o, nil
	}
	state, err := st.Info(ctx)
	if err != nil {
		return nil, err
	}
	after := min(upTo, max(upTo-min(upTo, overlapLimit), max(state.First, 1)-1))
	o.events = make([]hashedEvent, 0, upTo-after)
	for m, err := range st.ReadWithRetry(ctx, after, upTo) {
		if err != nil {
			return nil, err
		}
		id, ours := m.ID(source)
		typ, name, hasAggregate := m.Aggregate()
		isSecondMessage := id.Run != "" || id.Left
		if ours && hasAggregate && !isSecondMessage {
			o.events = append(o.events, hashedEvent{maphash.Comparable(o.seed, Row{id.Table, id.Key, typ, name}), m.Seq})
		}
	}
	slices.SortFunc(o.events, func(a, b hashedEvent) int { return cmp.Compare(a.hash, b.hash) })
	return o, nil
}

// Len returns the number of events.
func (o *Overlap) Len() int { return len(o.events) }

// Find returns the stream sequences of the events that have a row's id and aggregate.
// Only hashes are compared, and the sequences are in no particular order.
func (o *Overlap) Find(r Row) (seqs []uint64) {
	hash := maphash.Comparable(o.seed, r)
	i, _ := slices.BinarySearchFunc(o.events, hash, func(e hashedEvent, hash uint64) int { return cmp.Compare(e.hash, hash) })
	for ; i < len(o.events) && o.events[i].hash == hash; i++ {
		seqs = append(seqs, o.events[i].seq)
	}
	return seqs
}

// reportOverlap adds a finding if a stream cannot show all rows that were published from the former database.
// Of several reasons it names only the first.
func (p *Plan) reportOverlap(st Stream) {
	var why string
	switch f := st.Fingerprint; {
	case st.Missing || st.Last == 0 || st.Name == publish.ParkedStream:
		return
	case f.Consumed:
		why = "removes messages that were consumed"
	case f.Limited:
		why = "removes messages that exceed its limits (with a limit for each subject, no row is skipped)"
	case st.Last > overlapLimit && f.First <= st.Last-overlapLimit:
		why = fmt.Sprintf("is compared only in its last %d messages", overlapLimit)
	case f.First > 1:
		why = fmt.Sprintf("has no messages before sequence %d any more", f.First)
	case f.MaxAge > 0:
		why = fmt.Sprintf("removes messages after %s", f.MaxAge)
	default:
		return
	}
	p.addFinding("nothing. The slot sends rows again if they were replicated here after it was created. Those that the bridge finds in the stream are skipped. "+
		"The others are stored twice unless the duplicate window still covers them, and may then follow later events of their aggregates",
		"stream %s %s, so it may not show every row that was published from the former database", st.Name, why)
}
