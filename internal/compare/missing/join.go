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
	side        int
	ordinal     int64 // position among the selected rows, from 1; 0: not selected
	rowNumber   int64 // position among all rows
	aggregate   uint64
	aggregateID uint64 // see storedKey
	seq         uint64 // stream sequence of its first message; 0: none
	at          outboxsql.Address
	doubt       uint64
	origin      uint64 // sent, unsent or unproven
	age         uint64 // of its transaction id, at the snapshot
	// inOrderAt is when its message was stored, in microseconds, and storedAggregate that message's aggregateID. Both are 0 for one out of turn.
	inOrderAt       int64
	storedAggregate uint64
}

// take makes a message the row's first.
func (p *pair) take(seq uint64, m storedKey, flags uint64) {
	p.seq = seq
	if flags&outOfTurn == 0 {
		p.inOrderAt, p.storedAggregate = m.at.UnixMicro(), m.aggregate
	}
}

// joined is a part of the rows, with their messages.
type joined struct {
	index   map[string]int32 // by rowKey
	pairs   []pair
	keys    []string
	extra   []extra
	missing []record
}

// extra is a message whose row is not in the snapshot.
type extra struct {
	Finding
	storedKey
	side  int
	flags uint64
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
	err := rows.read(func(n []uint64, key []byte) error {
		index := r.rowKey(int(n[0]), string(key))
		if _, taken := b.index[string(index)]; taken && n[1] == 0 { // a row outside outboxes[].only may have the id of one of ours
			return nil
		}
		p := b.pair(index, key)
		p.at, p.doubt, p.origin = outboxsql.Address{Table: n[5], Row: n[6]}, n[7], n[8]
		p.age = n[9]
		p.side, p.ordinal, p.rowNumber, p.aggregate, p.aggregateID = int(n[0]), int64(n[1]), int64(n[2]), n[3], n[4]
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
		i, seq, flags := int(n[0]), n[1], n[2]
		s := r.found.sides[i]
		at, known := b.index[string(r.rowKey(i, string(key)))]
		switch {
		case flags&redelivered != 0, !known && r.Recent && !recent[undated(string(key))]:
		case !known && flags&unseen != 0, known && flags&reused != 0 && b.pairs[at].seq != 0:
		case !known:
			stored := storedKey{string(key), n[3], time.UnixMicro(int64(n[4]))}
			b.extra = append(b.extra, extra{Finding{Extra, s.Table.Name, event.KeyID(string(key)), s.Stream.Name, seq, 0}, stored, i, flags})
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

func (b *joined) pair(index, key []byte) *pair {
	b.index[string(index)] = int32(len(b.pairs))
	b.pairs = append(b.pairs, pair{})
	b.keys = append(b.keys, string(key))
	return &b.pairs[len(b.pairs)-1]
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
	for i, p := range b.pairs {
		r.found.sides[p.side].listed[p.origin] = true
		if p.ordinal == 0 && p.doubt == noDoubt && p.origin == sent || p.seq != 0 {
			continue
		}
		if p.ordinal > 0 || p.doubt == inGap {
			r.floor = min(r.floor, max(r.nextXID, p.age+1)-p.age)
		}
		s, counts := r.found.sides[p.side], &r.found.Tables[p.side]
		parked := r.isParked(p.side, b.keys[i])
		superseded := s.limited && p.rowNumber <= newest[p.aggregate]
		expired, err := r.mayHaveExpired(&p)
		if err != nil {
			return err
		}
		if expired && !parked && !superseded {
			p.doubt = tooOld
			counts.Rows--
			counts.Older++
			r.floor = 0 // a comparison of recent rows could not find the edge
		} else if p.doubt == nearEdge {
			p.doubt = noDoubt
		}
		switch {
		case parked || superseded:
		case p.origin == unsent:
			counts.Unsent++
		case p.origin == unproven:
			counts.Unproven++
			s.lacking.add(b.keys[i], p.rowNumber)
		}
		switch {
		case p.ordinal == 0 && p.doubt == noDoubt:
		case p.doubt != noDoubt && (parked || superseded):
		case p.doubt == inGap:
			counts.LeftOut++
		case p.doubt == tooOld:
			counts.NotExamined++
		case parked:
			counts.Parked++
		case superseded:
			counts.Superseded++
		default:
			counts.Missing++
			b.missing = append(b.missing, record{p.side, p.ordinal, b.keys[i], p.at})
		}
	}
	if r.Recent {
		return nil
	}
	return r.settleExtra(ctx, b.extra)
}

// settleExtra looks for the rows of extra messages in the current tables: a row may have become visible since the snapshot was
// taken.
func (r *run) settleExtra(ctx context.Context, extra []extra) error {
	for i, s := range r.found.sides {
		var keys []string
		for _, f := range extra {
			if f.Table == s.Table.Name {
				keys = append(keys, f.key)
			}
		}
		there, err := s.present(ctx, r.Now, keys)
		if err != nil {
			return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
		}
		for _, f := range extra {
			switch {
			case f.Table != s.Table.Name || there[f.key]:
			case f.flags&beforeTable != 0:
				r.found.Tables[i].BeforeTable++
			default:
				r.found.Tables[i].Extra++
				r.report(f.Finding)
			}
		}
	}
	return nil
}
