package missing

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/event"
)

// isParked reports whether a row needs no message, because it is parked or discarded.
func (r *run) isParked(side int, key string) bool {
	table := r.found.sides[side].Table.Name
	if r.Discarded != nil {
		return r.Discarded(table, key)
	}
	return r.Parked != nil && r.Parked(table, key)
}

// isInSlot reports whether a row needs no message yet, because the slot will send it.
func (r *run) isInSlot(side int, key string) bool {
	return r.InSlot != nil && r.InSlot(r.found.sides[side].Table.Name, key)
}

// countPart counts the findings of a part. newest holds, by aggregate, the number of its last stored row.
// It adds to r.found, so each part must be counted once. It also fills b.missing.
func (r *run) countPart(ctx context.Context, b *joined, newest map[uint64]int64) error {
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

	if r.Recent { // the rows of other messages were not fetched
		return nil
	}
	for i, s := range r.found.sides {
		if err := r.countExtra(ctx, i, b.extra); err != nil {
			return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
		}
	}
	return nil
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
// Unsent and Unproven are counted in addition to the row's category. It also appends a missing row to b.missing, notes an unproven one in
// side.lacking, and may lower r.floor.
func (r *run) countAbsent(b *joined, i int, newest map[uint64]int64) error {
	p, key := &b.pairs[i], b.keys[i]
	chosen := p.choice()
	if chosen == notChosen && p.origin == sent {
		return nil
	}
	if p.ordinal > 0 || p.doubt == inGap { // a comparison of recent rows must read it again
		xid := max(r.snapshot.nextXID, p.age+1) - p.age
		r.floor = min(r.floor, xid)
	}

	if r.isInSlot(p.side, key) {
		return nil
	}

	s := r.found.sides[p.side]
	known := absence{
		origin:     p.origin,
		parked:     r.isParked(p.side, key),
		superseded: s.keepsOnlyNewest() && p.rowNumber <= newest[p.aggregate],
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

	category := categoryOf(known, chosen)
	if p.redated && (category == asMissing || category == asLeftOut) {
		counts.Redated++
	}
	switch category {
	case notCounted:
	case asLeftOut:
		counts.LeftOut++
	case asNotExamined:
		counts.NotExamined++
		if s.selection.ageless {
			counts.UnknownAge++
		}
	case asExpired: // readTable has counted it as expected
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

// countExtra counts the messages of the i-th side that have found no row. Such a message is not extra if its row has become visible since the
// snapshot was taken, or is old enough to have been deleted.
func (r *run) countExtra(ctx context.Context, i int, withoutRow []message) error {
	var messages []message
	var keys []string
	for _, m := range withoutRow {
		if m.side == i && !m.is(unchosen) {
			messages = append(messages, m)
			keys = append(keys, m.key)
		}
	}
	s := r.found.sides[i]
	existsNow, err := s.present(ctx, r.Now, keys)
	if err != nil {
		return err
	}

	for _, m := range messages {
		if existsNow[m.key] {
			continue
		}
		mayBeDeleted := m.is(beforeTable)
		if !mayBeDeleted {
			if mayBeDeleted, err = s.isBeforeOldestRow(ctx, r.Tx, m.made); err != nil {
				return err
			}
		}
		if mayBeDeleted {
			r.found.Tables[i].BeforeTable++
			continue
		}
		r.found.Tables[i].Extra++
		r.report(Finding{Kind: Extra, Table: s.Table.Name, ID: event.KeyID(m.key), Stream: s.Stream.Name, Seq: m.seq})
	}
	return nil
}
