package poller

import (
	"cmp"
	"context"
	"encoding/binary"
	"iter"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// writeRecordsByID is writeRecords for a table whose order values do not identify its rows, such as one that is ordered by a time. Its
// records list the ids of their rows. It returns the stream sequence after which the stream has to be read first, or noneSent. end is the
// stream's last sequence.
//
// A batch was interrupted if a row that its record lists is still due. The rows that were just read usually show that. If a listed row may lie
// beyond them, one query for all partitions finds it.
func (br *batchRecords) writeRecordsByID(ctx context.Context, b *batch, end uint64) (after uint64, err error) {
	parts := slices.Collect(maps.Keys(b.read))
	records, err := br.readRecords(ctx, b.table, parts)
	if err != nil {
		return 0, err
	}

	due := make(map[int64]int64, len(b.rows))
	for _, r := range b.rows {
		due[r.id] = r.orderValue
	}
	// beyond holds the ids that the records list, for the partitions whose read was cut short. Those rows may be due although this batch
	// has not reached them, so readListed looks them up.
	var beyond []int64
	for part, n := range records {
		rows, known := b.read[part], br.last(b.table, part)
		hasPassed := rows.endsAfter(&n.batchRecord) || rows.endsAfterText(&known, n.Revision)
		switch {
		case n.Revision == 0 && known.Revision != 0:
			return 0, errorpolicy.FromNATS(errRecordGone)
		case n.After > end:
			return 0, errorpolicy.FromNATS(lostAfter(n.Stream, end, n.After))
		case rows.full && (len(n.Open) > 0 || !hasPassed):
			beyond = append(beyond, unpack(slices.Concat(n.Rows, n.Open))...)
		}
	}
	if err := b.readListed(ctx, br.parked, parts, beyond, func(r *row) bool { due[r.id] = r.orderValue; return true }); err != nil {
		return 0, err
	}

	followed, errs := eachPartition(maps.Keys(records), func(part int32) (r followingRecord, err error) {
		n, fresh := records[part], br.last(b.table, part).Revision == 0
		next, from, isBelow := n.followByID(b.read[part], due, fresh, end)
		if isBelow {
			from, err = br.reachBack(ctx, b, part, n.Revision, &next, from)
		}
		return followingRecord{savedRecord{batchRecord: next, Version: n.Version, replaced: n.batchRecord, lastText: b.read[part].lastText}, from}, err
	})
	if len(errs) > 0 {
		return 0, errs[0]
	}
	after = noneSent
	for part, r := range followed {
		records[part] = r.saved
		after = min(after, r.from)
	}

	if err := br.putRecords(ctx, b.table, records); err != nil {
		return 0, err
	}
	for part, n := range records {
		br.known[br.key(b.table, part)] = n
	}
	return after, nil
}

// followByID is follow for a table whose rows are recognized by id. It also decides whether r's batch was interrupted. That is so if a row
// that r lists is still due. due maps the id hashes of the due rows to their order values. end is the stream's last sequence.
//
// fresh means that this session has not published the partition yet, so a failover may have come in between. The database may then have
// lost the rows that r lists, together with the marks of earlier rows. No listed row is due in that case, and suggestsLostCommits
// decides. isBelow means that the rows begin before those that r lists: see reachBack.
func (r *savedRecord) followByID(rows *unpublished, due map[int64]int64, fresh bool, end uint64) (next batchRecord, after uint64, isBelow bool) {
	// stillDue returns the ids of a packed list whose rows are due, and widens s to their order values.
	stillDue := func(list []byte, s *span) (ids []int64) {
		for _, id := range unpack(list) {
			if orderValue, is := due[id]; is { // it may lie outside s, if the application has changed its order column
				ids = append(ids, id)
				s.First = min(s.First, orderValue)
				s.Last = max(s.Last, orderValue)
			}
		}
		return ids
	}

	before := r.batchRecord
	open := stillDue(r.Rows, &before.span)
	interrupted := len(open) > 0 || (fresh && r.suggestsLostCommits(rows))
	if r.Interrupted != nil {
		earlier := *r.Interrupted
		open = append(open, stillDue(r.Open, &earlier)...)
		before.Interrupted = &earlier
		// Very many rows may have the last order value, as those without a due time do. Their second one shows whether they are past.
		isPast := cmp.Or(cmp.Compare(rows.orderValues[0], earlier.Last), cmp.Compare(rows.secondOrderValues[0], r.InterruptedSecondOrderValue)) >= 0
		if !interrupted && len(open) == 0 && isPast {
			before.Interrupted, before.Seen = nil, nil
		}
	}

	isBelow = interrupted && !slices.Contains(open, rows.ids[0])
	if isBelow {
		// The record does not list the first row, so a completed batch may have published it, and a failover has lost its mark. The search
		// then begins further back in the stream, at Former.
		before.After = r.Former
	}

	next, after = before.follow(rows, end, interrupted, time.Now())
	slices.Sort(open)
	next.Rows, next.Open = pack(rows.ids), pack(slices.Compact(open))
	next.TopSecondOrderValue = max(r.TopSecondOrderValue, slices.Max(rows.secondOrderValues))
	if interrupted {
		next.InterruptedSecondOrderValue = r.TopSecondOrderValue
	}
	if after != noneSent && next.areNew(rows) {
		after = noneSent
	}
	return next, after, isBelow
}

// suggestsLostCommits reports whether an earlier batch may have published some of the rows, and the database has lost their marks. The caller
// then reads the stream. So true is the safe answer: a wrong true costs that read, and a wrong false can store an event twice.
//
// The sign is that the rows begin below the first order value of r's batch. If they begin at that value, as rows without a due time often do, the
// second order value decides (see row): a row below the highest of all batches so far is not new. Without a due column, a tie gives false.
func (r *savedRecord) suggestsLostCommits(rows *unpublished) bool {
	if len(r.Rows) == 0 {
		return false
	}
	earliest, second := rows.earliest(r.Revision)
	if earliest != r.First {
		return earliest < r.First
	}
	return second < r.TopSecondOrderValue
}

// areNew reports whether no interrupted batch, and no batch before it, can have sent any of the rows. That holds if each row has a higher
// second order value (such as seq) than all rows of those batches, and is not listed in r.Open.
//
// After true the stream is not read, so a wrong true can store an event twice. r.Interrupted must be set, and r.Open sorted.
func (r *batchRecord) areNew(rows *unpublished) bool {
	open := unpack(r.Open)
	isOpen := func(id int64) bool { _, is := slices.BinarySearch(open, id); return is }
	listed := r.Interrupted.Last != math.MaxInt64 // putRecord sets this value when it leaves out an Open that is too long
	return listed && slices.Min(rows.secondOrderValues) > r.InterruptedSecondOrderValue && !slices.ContainsFunc(rows.ids, isOpen)
}

// pack encodes hashes of ids for batchRecord.Rows and Open, in eight bytes each. unpack decodes them.
func pack(ids []int64) (list []byte) {
	for _, id := range ids {
		list = binary.BigEndian.AppendUint64(list, uint64(id))
	}
	return list
}

func unpack(list []byte) (ids []int64) {
	for ; len(list) >= 8; list = list[8:] {
		ids = append(ids, int64(binary.BigEndian.Uint64(list)))
	}
	return ids
}

// readRecords returns the batch records of locked partitions. A record that is missing, or is about another stream, is returned
// empty.
func (br *batchRecords) readRecords(ctx context.Context, t *table, parts []int32) (map[int32]savedRecord, error) {
	records, errs := eachPartition(slices.Values(parts), func(part int32) (savedRecord, error) {
		n, err := br.getRecord(ctx, t, br.key(t, part))
		if n.Stream != t.Stream.Name {
			n.batchRecord = batchRecord{Stream: t.Stream.Name}
		}
		return n, err
	})
	if len(errs) > 0 {
		return nil, errs[0]
	}
	// If this worker has lost its locks, these may be the records of a batch that is running elsewhere. They must not be overwritten.
	return records, br.db.confirmLocks(ctx)
}

// putRecords writes batch records that readRecords has returned, and puts their new revisions into records. After an error, only some
// of them may have been written, and the caller must not use records any more.
func (br *batchRecords) putRecords(ctx context.Context, t *table, records map[int32]savedRecord) error {
	written, errs := eachPartition(maps.Keys(records), func(part int32) (n savedRecord, err error) {
		n = records[part]
		n.Version, err = br.putRecord(ctx, t, br.key(t, part), n.batchRecord, n.Version)
		return n, retryIfChanged(err)
	})
	maps.Copy(records, written)
	return cmp.Or(errs...)
}

// eachPartition calls do for all partitions at once, and waits for every call. A failure cancels no other call. It returns the results of the
// calls that have succeeded, and the errors of the others in the order in which they came.
func eachPartition[T any](parts iter.Seq[int32], do func(part int32) (T, error)) (results map[int32]T, errs []error) {
	var (
		all sync.WaitGroup
		mu  sync.Mutex
	)
	results = map[int32]T{}
	for part := range parts {
		all.Go(func() {
			result, err := do(part)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, err)
			} else {
				results[part] = result
			}
		})
	}
	all.Wait()
	return results, errs
}
