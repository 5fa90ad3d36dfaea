package missing

import (
	"context"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// checkOrder finds messages that are stored after a later row of their aggregate. Messages flagged as late are not checked. The
// second message of a row is a duplicate, and not also out of order.
func (r *run) checkOrder(context.Context) error {
	if r.Recent || r.OnlyMissing {
		return nil
	}
	for bucket := range buckets {
		r.showProgress("checking the order", 0, 0)
		if err := r.checkBucketOrder(bucket); err != nil {
			return err
		}
	}
	return r.reportOvertaken()
}

// noteOvertaken reports a message that is out of order. If flags have chosen the rows, reportOvertaken does that later.
func (r *run) noteOvertaken(side int, key string, f Finding) {
	if !r.found.sides[side].filter.narrows {
		r.found.Tables[side].OutOfOrder++
		r.report(f)
		return
	}
	if r.overtaken == nil {
		r.overtaken = map[string]Finding{}
	}
	r.overtaken[string(r.rowKey(side, key))] = f
}

// reportOvertaken reports the messages that noteOvertaken has kept, unless their rows are outside the window.
func (r *run) reportOvertaken() error {
	if len(r.overtaken) == 0 {
		return nil
	}
	err := r.eachJoined(func(b *joined) {
		for i, p := range b.pairs {
			if p.outside {
				delete(r.overtaken, string(r.rowKey(p.side, b.keys[i])))
			}
		}
		for _, m := range b.extra { // its row may not have been fetched
			if m.is(unchosen) {
				delete(r.overtaken, string(r.rowKey(m.side, m.key)))
			}
		}
	})
	for _, f := range r.overtaken {
		r.found.Tables[r.found.sideOf(f.Table)].OutOfOrder++
		r.report(f)
	}
	return err
}

// checkBucketOrder checks a bucket in parts that fit into memory. The messages of an aggregate stay in one part.
func (r *run) checkBucketOrder(bucket int) error {
	all := part{r.Memory.positions, bucket, positionNumbers}
	// The remainder has chosen the bucket, so it is the same in all records.
	byAggregate := func(n []uint64, _ []byte) uint64 { return placeOf(n).aggregate / buckets }
	parts, done, err := all.split(r.Dir, partsFor(all.spool.records[bucket]), byAggregate)
	if err != nil {
		return err
	}
	defer done()
	for _, p := range parts {
		if err := r.checkPartOrder(p); err != nil {
			return err
		}
	}
	return nil
}

// checkPartOrder remembers only the rows that have an overtaken message, because one aggregate can have any number of rows. A second pass
// shows whether that message is the row's first.
func (r *run) checkPartOrder(positions part) error {
	suspects := map[place]bool{}
	err := readOrder(positions, func(n []uint64, _ []byte, overtakenBy uint64) {
		if overtakenBy != 0 {
			suspects[placeOf(n)] = true
		}
	})
	if err != nil || len(suspects) == 0 {
		return err
	}
	return readOrder(positions, func(n []uint64, key []byte, overtakenBy uint64) {
		if overtakenBy != 0 && suspects[placeOf(n)] {
			counts := &r.found.Tables[n[0]]
			r.noteOvertaken(int(n[0]), string(key), Finding{OutOfOrder, counts.Table, event.KeyID(string(key)), counts.Stream, n[1], overtakenBy})
		}
		// Any further message of the row is a duplicate, which the join reports.
		delete(suspects, placeOf(n))
	})
}

// place identifies a row by its position in its aggregate.
type place struct {
	aggregate uint64
	position  event.Position
}

// placeOf decodes a record of Memory.positions.
func placeOf(n []uint64) place {
	return place{n[5], event.Position{Timeline: uint32(n[2]), Commit: decoder.LSN(n[3]), Index: uint32(n[4])}}
}

// readOrder calls each with every record. overtakenBy is the stream sequence of a later row of its aggregate that was stored before it, or 0.
func readOrder(positions part, each func(n []uint64, key []byte, overtakenBy uint64)) error {
	type last struct {
		position event.Position
		seq      uint64
	}
	highest := map[uint64]last{}
	return positions.read(func(n []uint64, key []byte) error {
		row := placeOf(n)
		before := highest[row.aggregate]
		if row.position.Compare(before.position) < 0 {
			each(n, key, before.seq)
			return nil
		}
		if row.position != before.position {
			highest[row.aggregate] = last{row.position, n[1]}
		}
		each(n, key, 0)
		return nil
	})
}
