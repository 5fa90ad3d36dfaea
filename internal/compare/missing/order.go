package missing

import (
	"context"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// checkOrder finds messages that are stored after a later row of their aggregate. Messages marked as late are not checked. The
// second message of a row is a duplicate, and not also out of order.
func (r *run) checkOrder(context.Context) error {
	type rowKey struct {
		aggregate uint64
		position  event.Position
	}
	type last struct {
		position event.Position
		seq      uint64
	}
	if r.Recent || r.OnlyMissing {
		return nil
	}
	for bucket := range buckets {
		r.showProgress("checking the order", 0, 0)
		highest, seen := map[uint64]last{}, map[rowKey]bool{}
		err := r.Memory.positions.read(bucket, 6, func(n []uint64, key []byte) error {
			i, seq, aggregate := int(n[0]), n[1], n[5]
			p := event.Position{Timeline: uint32(n[2]), Commit: decoder.LSN(n[3]), Index: uint32(n[4])}
			if seen[rowKey{aggregate, p}] {
				return nil
			}
			seen[rowKey{aggregate, p}] = true
			if before := highest[aggregate]; p.Compare(before.position) < 0 {
				s := r.found.sides[i]
				r.found.Tables[i].OutOfOrder++
				r.report(Finding{OutOfOrder, s.Table.Name, event.KeyID(string(key)), s.Stream.Name, seq, before.seq})
				return nil
			}
			highest[aggregate] = last{p, seq}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
