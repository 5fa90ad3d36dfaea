package missing

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// joined is a part of the rows, with their messages.
type joined struct {
	// index holds the position of each row in pairs and keys, by its rowKey.
	index   map[string]int32
	pairs   []pair
	keys    []string
	missing []record
	// extra holds the messages whose rows are not in the snapshot.
	extra []message
	// repeated holds the deliberate redeliveries that have found no row. They are not extra.
	repeated []message
	// counts holds the numbers of the messages in the window, for each side.
	counts []Counts
}

// count counts a message of the window.
func (j *joined) count(m *message) {
	counts := &j.counts[m.side]
	counts.Messages++
	if m.is(outOfTurn) {
		counts.Late++
	}
	if m.is(redelivered) {
		counts.Redelivered++
	}
	if m.is(republished) {
		counts.Republished++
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
	if slices.ContainsFunc(r.found.sides, func(s *side) bool { return s.keepsOnlyNewest() }) {
		err := r.eachPair(func(p *pair, _ string) {
			if p.seq != 0 && r.found.sides[p.side].supersedes(p.seq) {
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
		if err := r.countPart(ctx, b, newest); err != nil {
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
func (j *joined) writeMissing(to *spool, bucket int) error {
	slices.SortFunc(j.missing, func(a, b record) int {
		return cmp.Or(cmp.Compare(a.side, b.side), cmp.Compare(a.ordinal, b.ordinal))
	})
	for _, m := range j.missing {
		if err := to.addTo(bucket, []byte(m.key), uint64(m.side), uint64(m.ordinal), m.at.Table, m.at.Row); err != nil {
			return err
		}
	}
	return nil
}

// load reads a part into memory. It reports duplicates to twice, and collects extra messages.
// A part may be loaded many times, so load counts only in its result, and never in r.found.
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

	fetchedIDs := map[string]bool{}
	if r.Recent {
		for _, key := range b.keys {
			fetchedIDs[undated(key)] = true
		}
	}

	err = messages.read(func(n []uint64, key []byte) error {
		m := messageOf(n, key)
		if at, known := b.index[string(r.rowKey(m.side, m.key))]; known {
			r.addToRow(b, &b.pairs[at], &m, twice)
		} else {
			b.addWithoutRow(&m, r.Recent && !fetchedIDs[undated(m.key)])
		}
		return nil
	})
	r.joinFormer(b, twice)
	return b, err
}

// addToRow gives a row its first message, or reports a further one to twice.
// A deliberate redelivery is neither: a row that has no other message still counts as having none.
func (r *run) addToRow(b *joined, p *pair, m *message, twice func(side int, f Finding)) {
	if !p.outside {
		b.count(m)
	}
	switch {
	case m.is(redelivered): // it was asked for, so it is no duplicate
	case p.seq == 0:
		p.take(m)
	case m.is(reused): // it is another event with the same id
	case !p.outside:
		twice(m.side, r.duplicate(m, p.seq))
	}
}

// addWithoutRow takes a message whose key no row has. notFetched means that the row may exist, but is too old for Comparison.Recent.
func (j *joined) addWithoutRow(m *message, notFetched bool) {
	if !m.is(unchosen) {
		j.count(m)
	}
	switch {
	case m.is(redelivered):
		j.repeated = append(j.repeated, *m)
	case !notFetched && !m.is(unseen):
		j.extra = append(j.extra, *m)
	}
}

// duplicate returns the finding for a message whose row has another one at a stream sequence.
func (r *run) duplicate(m *message, other uint64) Finding {
	s := r.found.sides[m.side]
	return Finding{Kind: Duplicated, Table: s.Table.Name, ID: event.KeyID(m.key), Stream: s.Stream.Name, Seq: max(m.seq, other), First: min(m.seq, other)}
}

func (j *joined) add(index, key []byte, p pair) {
	j.index[string(index)] = int32(len(j.pairs))
	j.pairs = append(j.pairs, p)
	j.keys = append(j.keys, string(key))
}
