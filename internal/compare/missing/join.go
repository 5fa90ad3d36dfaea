package missing

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// pair is a row and its first message.
type pair struct {
	side int
	// ordinal is the row's position among the selected rows, from 1. It is 0 if the row is not selected.
	ordinal int64
	// rowNumber is its position among all rows.
	rowNumber int64
	// aggregate is a hash of its table and aggregate. It is set only if the side is limited.
	aggregate uint64
	// aggregateID is the hash that is compared with storedKey.aggregate.
	aggregateID uint64
	// seq is the stream sequence of its first message, or 0 if it has none.
	seq uint64
	at  outboxsql.Address
	// doubt is noDoubt, inGap, tooOld or nearEdge.
	doubt uint64
	// origin is sent, unsent or unproven.
	origin uint64
	// age is how far its transaction id is behind the snapshot.
	age uint64
	// outside means that the flags of the command leave the row out. It and its messages are not counted.
	outside bool
	// marked means that the table shows the row as published.
	marked bool
	// inOrderAt is when its message was stored, in microseconds, and storedAggregate that message's aggregateID. Both are 0 for one out of turn.
	inOrderAt       int64
	storedAggregate uint64
}

// pairOf decodes a record of run.rows.
func pairOf(n []uint64) pair {
	return pair{
		side:        int(n[0]),
		ordinal:     int64(n[1]),
		rowNumber:   int64(n[2]),
		aggregate:   n[3],
		aggregateID: n[4],
		at:          outboxsql.Address{Table: n[5], Row: n[6]},
		doubt:       n[7],
		origin:      n[8],
		age:         n[9],
		outside:     n[10] != 0,
		marked:      n[11] != 0,
	}
}

// take makes a message the row's first.
func (p *pair) take(seq uint64, m storedKey, flags uint64) {
	p.seq = seq
	if flags&outOfTurn == 0 {
		p.inOrderAt = m.at.UnixMicro()
		p.storedAggregate = m.aggregate
	}
}

// joined is a part of the rows, with their messages.
type joined struct {
	// index holds the position of each row in pairs and keys, by its rowKey.
	index   map[string]int32
	pairs   []pair
	keys    []string
	extra   []extra
	missing []record
	// repeated holds the deliberate redeliveries that have found no row. They are not extra.
	repeated []extra
	// counts holds the numbers of the messages in the window, for each side.
	counts []Counts
}

// count counts a message with some flags.
func (b *joined) count(side int, flags uint64) {
	counts := &b.counts[side]
	counts.Messages++
	if flags&outOfTurn != 0 {
		counts.Late++
	}
	if flags&redelivered != 0 {
		counts.Redelivered++
	}
	if flags&republished != 0 {
		counts.Republished++
	}
}

// extra is a message whose row is not in the snapshot.
type extra struct {
	Finding
	storedKey
	side  int
	flags uint64
	// made is when its row was committed or, if that is not known, when it was stored.
	made time.Time
}

// extraOf decodes a record of Memory.messages.
func (r *run) extraOf(n []uint64, key string) extra {
	s := r.found.sides[n[0]]
	return extra{
		Finding:   Finding{Extra, s.Table.Name, event.KeyID(key), s.Stream.Name, n[1], 0},
		storedKey: storedKey{key, n[3], time.UnixMicro(int64(n[4]))},
		side:      int(n[0]),
		flags:     n[2],
		made:      time.UnixMicro(int64(n[4] - n[5])),
	}
}

// record is a missing row that is to be written to disk.
type record struct {
	side    int
	ordinal int64
	key     string
	at      outboxsql.Address
}

// join compares the buckets one after the other. In a stream that keeps only the newest messages, a row without a message may
// have been superseded. The newest stored row of each aggregate must then be known first, which takes a pass of its own.
func (r *run) join(ctx context.Context) error {
	newest := map[uint64]int64{} // by aggregate: the number of its last stored row
	if slices.ContainsFunc(r.found.sides, func(s *side) bool { return s.limited }) {
		err := r.eachPair(func(p *pair, _ string) {
			if p.seq != 0 && p.rowNumber != 0 && r.found.sides[p.side].limited {
				newest[p.aggregate] = max(newest[p.aggregate], p.rowNumber)
			}
		})
		if err != nil {
			return err
		}
	}
	for bucket := range buckets {
		r.showProgress("comparing the rows with the messages", 0, 0)
		if err := r.joinBucket(ctx, bucket, newest); err != nil {
			return err
		}
	}
	return nil
}

// joinBucket counts the findings of a bucket, and stores its missing rows in order.
func (r *run) joinBucket(ctx context.Context, bucket int, newest map[uint64]int64) error {
	sorted, err := newSpool(r.Dir, r.rows.seed, r.partsOf(bucket))
	if err != nil {
		return err
	}
	defer discard(sorted)
	twice := func(side int, f Finding) {
		r.found.Tables[side].Duplicated++
		r.report(f)
	}
	err = r.eachPart(bucket, twice, func(i int, b *joined) error {
		if err := r.settle(ctx, b, newest); err != nil {
			return err
		}
		return b.writeMissing(sorted, i)
	})
	if err != nil {
		return err
	}
	return sorted.mergeInto(r.found.missing, bucket)
}

// writeMissing adds the missing rows to a bucket, in order.
func (b *joined) writeMissing(to *spool, bucket int) error {
	slices.SortFunc(b.missing, func(a, b record) int {
		return cmp.Or(cmp.Compare(a.side, b.side), cmp.Compare(a.ordinal, b.ordinal))
	})
	for _, m := range b.missing {
		if err := to.addTo(bucket, []byte(m.key), uint64(m.side), uint64(m.ordinal), m.at.Table, m.at.Row); err != nil {
			return err
		}
	}
	return nil
}

// load reads a part into memory. It reports duplicates to twice, and collects extra messages.
func (r *run) load(rows, messages part, twice func(side int, f Finding)) (*joined, error) {
	size := rows.spool.records[rows.bucket]
	b := &joined{index: make(map[string]int32, size), pairs: make([]pair, 0, size), keys: make([]string, 0, size)}
	b.counts = make([]Counts, len(r.found.sides))
	err := rows.read(func(n []uint64, key []byte) error {
		p := pairOf(n)
		index := r.rowKey(p.side, string(key))
		if _, taken := b.index[string(index)]; taken && p.ordinal == 0 { // a row outside outboxes[].only may have the id of one of ours
			return nil
		}
		b.add(index, key, p)
		return nil
	})
	if err != nil {
		return nil, err
	}
	recent := map[string]bool{} // the rows' keys without their times
	for i := 0; r.Recent && i < len(b.keys); i++ {
		recent[undated(b.keys[i])] = true
	}
	err = messages.read(func(n []uint64, key []byte) error {
		i := int(n[0])
		seq := n[1]
		flags := n[2]
		s := r.found.sides[i]
		at, known := b.index[string(r.rowKey(i, string(key)))]
		inside := flags&unchosen == 0
		if known {
			inside = !b.pairs[at].outside
		}
		if inside {
			b.count(i, flags)
		}
		switch {
		case flags&redelivered != 0 && !known:
			b.repeated = append(b.repeated, r.extraOf(n, string(key)))
		case flags&redelivered != 0: // it was asked for, so it is no duplicate
		case !known && r.Recent && !recent[undated(string(key))]: // its row was not read
		case !known && flags&unseen != 0: // its row may be newer than the snapshot
		case known && flags&reused != 0 && b.pairs[at].seq != 0: // it is another event with the same id
		case !known:
			b.extra = append(b.extra, r.extraOf(n, string(key)))
		case b.pairs[at].seq != 0 && !inside:
		case b.pairs[at].seq != 0:
			twice(i, Finding{Duplicated, s.Table.Name, event.KeyID(string(key)), s.Stream.Name, seq, b.pairs[at].seq})
		default:
			b.pairs[at].take(seq, storedKey{aggregate: n[3], at: time.UnixMicro(int64(n[4]))}, flags)
		}
		return nil
	})
	r.joinFormer(b, twice)
	return b, err
}

func (b *joined) add(index, key []byte, p pair) {
	b.index[string(index)] = int32(len(b.pairs))
	b.pairs = append(b.pairs, p)
	b.keys = append(b.keys, string(key))
}

// isParked reports whether a row needs no message, because it is parked or discarded.
func (r *run) isParked(side int, key string) bool {
	table := r.found.sides[side].Table.Name
	if r.Discarded != nil {
		return r.Discarded(table, key)
	}
	return r.Parked != nil && r.Parked(table, key)
}

// settle counts the findings of a part.
func (r *run) settle(ctx context.Context, b *joined, newest map[uint64]int64) error {
	for i := range b.counts {
		r.found.Tables[i].Add(&b.counts[i])
	}
	for i, p := range b.pairs {
		r.found.sides[p.side].listed[p.origin] = true
		r.countUnselected(&p)
		if p.seq != 0 {
			continue
		}
		if err := r.countAbsent(b, i, newest); err != nil {
			return err
		}
	}
	if r.Recent {
		return nil
	}
	return r.settleExtra(ctx, b.extra)
}

// countUnselected counts a row that seems to be older than the stream. If it has a message, it was compared after all.
func (r *run) countUnselected(p *pair) {
	unselected := p.doubt == tooOld || p.doubt == inGap
	if !unselected || p.outside || r.Window.Bounded() {
		return
	}
	if counts := &r.found.Tables[p.side]; p.seq != 0 {
		counts.Rows++
	} else {
		counts.Older++
	}
}

// countAbsent gathers what is known about the i-th row of a part, which has no message, and counts the row.
func (r *run) countAbsent(b *joined, i int, newest map[uint64]int64) error {
	p, key := &b.pairs[i], b.keys[i]
	chosen := p.choice()
	if chosen == notChosen && p.origin == sent {
		return nil
	}
	if p.ordinal > 0 || p.doubt == inGap { // a comparison of recent rows must read it again
		r.floor = min(r.floor, max(r.nextXID, p.age+1)-p.age)
	}
	s := r.found.sides[p.side]
	known := facts{
		origin:     p.origin,
		parked:     r.isParked(p.side, key),
		superseded: s.limited && p.rowNumber <= newest[p.aggregate],
	}
	var err error
	if known.mayHaveExpired, err = r.mayHaveExpired(p); err != nil {
		return err
	}

	counts := &r.found.Tables[p.side]
	switch {
	case known.isUnsent():
		counts.Unsent++
	case known.isUnproven():
		counts.Unproven++
		s.lacking.add(key, p.rowNumber)
	}
	switch judge(known, chosen) {
	case notCounted:
	case asLeftOut:
		counts.LeftOut++
	case asNotExamined:
		counts.NotExamined++
		if s.ageless {
			counts.UnknownAge++
		}
	case asExpired: // readTable has counted it as selected
		counts.Rows--
		counts.Older++
		counts.NotExamined++
		r.floor = 0 // a comparison of recent rows could not find the edge
	case asParked:
		counts.Parked++
	case asSuperseded:
		counts.Superseded++
	case asMissing:
		counts.Missing++
		if p.marked {
			counts.Marked++
		}
		b.missing = append(b.missing, record{p.side, p.ordinal, key, p.at})
	}
	return nil
}

// settleExtra looks for the rows of extra messages in the current tables: a row may have become visible since the snapshot was
// taken.
func (r *run) settleExtra(ctx context.Context, extra []extra) error {
	for i, s := range r.found.sides {
		var keys []string
		for _, f := range extra {
			if f.Table == s.Table.Name && f.flags&unchosen == 0 {
				keys = append(keys, f.key)
			}
		}
		there, err := s.present(ctx, r.Now, keys)
		if err != nil {
			return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
		}
		for _, f := range extra {
			if f.Table != s.Table.Name || there[f.key] || f.flags&unchosen != 0 {
				continue
			}
			mayBeDeleted := f.flags&beforeTable != 0
			if !mayBeDeleted {
				if mayBeDeleted, err = s.isBeforeOldestRow(ctx, r.Tx, f.made); err != nil {
					return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
				}
			}
			if mayBeDeleted {
				r.found.Tables[i].BeforeTable++
			} else {
				r.found.Tables[i].Extra++
				r.report(f.Finding)
			}
		}
	}
	return nil
}
