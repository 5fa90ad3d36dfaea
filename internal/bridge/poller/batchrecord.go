package poller

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// batchRecord records which rows a batch is about to publish from one partition, and where the stream ended at that time. It is
// written to the bucket of parked rows before the first message is sent, and replaces the partition's previous record.
//
// A batch is interrupted if it ends between publishing its rows and committing their marks. The stream may then have messages of
// rows that are still unpublished in the table. JetStream drops a second copy only within its duplicate window, so the next batch
// must find those messages itself. The record tells it whether to search the stream, and from where.
//
// For example, in a table that is ordered by an integer:
//
//  1. A batch reads rows 41 to 43 while the stream ends at sequence 900. It writes {After: 900, First: 41, Last: 43}.
//  2. The stream stores rows 41 and 42. The process is killed, and PostgreSQL rolls the transaction back.
//  3. The next batch reads rows 41 to 45, and the stream ends at 950. Row 41 is still unpublished, so the recorded batch was
//     interrupted. It writes {After: 950, First: 41, Last: 45, Interrupted: {After: 900, First: 41, Last: 43}}.
//  4. It reads the stream after 900, finds rows 41 and 42, publishes rows 43 to 45, and marks all five.
//  5. A third batch begins with row 46, which lies beyond Interrupted. It clears that field, and does not read the stream.
type batchRecord struct {
	Stream string `json:"stream"`
	span
	// FirstID is a hash of the id of the batch's first row. Several rows may have the order value First, and this tells them apart. It is
	// 0 if it is not known.
	FirstID int64 `json:"first_id,omitempty"`
	// LastSecondOrderValue is the second order value of the batch's last row, such as its seq in a table that is ordered by a due time
	// first. Last alone does not show where the batch ended, because very many rows may have the same due time, or none.
	LastSecondOrderValue int64 `json:"last_tie,omitempty"`
	// TopSecondOrderValue is the highest second order value of all batches so far. InterruptedSecondOrderValue is what it was at the
	// last interruption. For example, if that is seq 50, no interrupted batch has sent a row with seq 51. The order value
	// cannot show that, because a new row without a due time sorts before older rows that have one.
	TopSecondOrderValue         int64 `json:"top_tie,omitempty"`
	InterruptedSecondOrderValue int64 `json:"interrupted_tie,omitempty"`
	// Whole is set if the batch has read all due rows of the partition. If such a batch completes, it has also finished the rows of all
	// interrupted batches, and Interrupted can be cleared.
	Whole bool `json:"whole,omitempty"`
	// IDs holds the low four bytes of the hash of each row's id. It is empty if they do not fit into a NATS message. If any of these rows is
	// still unpublished, the batch was interrupted. Looking only at the first row is not enough, because a batch that fails marks the rows
	// that were acknowledged.
	IDs []byte `json:"ids,omitempty"`
	// Interrupted spans the rows of all interrupted batches. It is carried from record to record until a batch has got past those rows.
	Interrupted *span `json:"interrupted,omitempty"`
	// Seen lists the rows of the interrupted batches, in the form of IDs. Each stands once, in the order in which they were first read.
	// That order shows which of two rows of an aggregate was sent first: see classifyOvertaken.
	Seen []byte `json:"seen,omitempty"`
	// Rows and Open are used only if rows are recognized by id (outboxsql.Polling.ByID). They hold all eight bytes of the hash of each
	// id: Rows for the rows of this batch, and Open for the rows of interrupted batches that were still due.
	Rows []byte `json:"rows,omitempty"`
	Open []byte `json:"open,omitempty"`
	// After a failover, the database may have lost the marks of completed batches too. The stream is then read from Former, which is where it
	// ended at least lostCommits before this batch, or before the first batch. Recent is the next value of Former: it is where the stream
	// ended at the time At. Once At is lostCommits ago, the next batch moves Recent to Former, and sets Recent and At anew.
	Former uint64    `json:"former"`
	Recent uint64    `json:"recent"`
	At     time.Time `json:"at"`
}

// lostCommits bounds what a failover is assumed to lose: the commits of at most this much time. For older marks, see reachBack.
const lostCommits = time.Minute

// span describes the rows of one or more batches by their lowest and highest order value, and tells where their messages begin.
type span struct {
	// After is a stream sequence. The messages of the rows, if there are any, are stored after it.
	After uint64 `json:"after"`
	First int64  `json:"first"`
	Last  int64  `json:"last"`
}

// noneSent is returned instead of a stream sequence if no earlier batch can have sent the rows, so the stream need not be read.
const noneSent = math.MaxUint64

// follow returns the record for a new batch of rows, which replaces r. end is the stream's last sequence, and interrupted tells whether r's
// batch was interrupted.
//
// after is the stream sequence from which the caller must search for messages of these rows, or noneSent if there can be none. A value
// that is too low only costs a longer read. One that is too high misses stored messages, and their rows are sent again. See batchRecord
// for an example.
func (r *batchRecord) follow(rows *unpublished, end uint64, interrupted bool, now time.Time) (next batchRecord, after uint64) {
	next = *r
	next.cover(end, rows)
	next.Rows, next.Open = nil, nil
	if r.Whole && !interrupted {
		next.Interrupted, next.Seen = nil, nil
	}

	switch {
	case r.At.IsZero():
		next.Former = end
		next.Recent, next.At = end, now
	case now.Sub(r.At) >= lostCommits:
		next.Former = r.Recent
		next.Recent, next.At = end, now
	}

	if interrupted {
		all := r.span
		if next.First < all.First { // earlier batches may have published these rows, and a failover has lost their marks
			all.After, all.First = r.Former, next.First
		}
		if earlier := r.Interrupted; earlier != nil {
			all = span{min(all.After, earlier.After), min(all.First, earlier.First), max(all.Last, earlier.Last)}
		}
		next.Interrupted, next.Seen = &all, slices.Clone(r.Seen)
		seen := ranksOf(r.Seen)
		for rest := r.IDs; len(rest) >= 4; rest = rest[4:] {
			if seen[binary.BigEndian.Uint32(rest)] == 0 {
				next.Seen = append(next.Seen, rest[:4]...)
			}
		}
	}

	// The stream is read only if the new rows overlap the interrupted ones. If they lie beyond them, the interruption is forgotten.
	switch i := next.Interrupted; {
	case i == nil || next.Last < i.First:
		return next, noneSent
	case next.First > i.Last:
		next.Interrupted, next.Seen = nil, nil
		return next, noneSent
	default:
		return next, i.After
	}
}

// cover sets the batch record's ids and order values to those of rows, which must not be empty. after is the stream sequence after which
// their messages are stored.
func (r *batchRecord) cover(after uint64, rows *unpublished) {
	r.span = span{after, rows.orderValues[0], rows.orderValues[len(rows.orderValues)-1]}
	r.FirstID = rows.ids[0]
	r.LastSecondOrderValue = rows.secondOrderValues[len(rows.secondOrderValues)-1]
	r.Whole = !rows.full
	r.IDs = nil
	for _, id := range rows.ids {
		r.IDs = binary.BigEndian.AppendUint32(r.IDs, uint32(id))
	}
}

// batchRecords reads and writes the batch records of a worker's partitions, and owns known. It belongs to the worker's goroutine. The
// goroutines that it starts, one for each partition, end before the method returns.
type batchRecords struct {
	res    *instance.Resources
	db     *connection
	parked *parkedRows
	// known holds the last batch record that this worker knows of each partition, by its key in the bucket. The next batch of the
	// partition uses it to tell whether the last one was interrupted.
	known map[string]savedRecord
}

// last returns the last record that this worker knows of a partition. Its Revision is 0 if it knows none.
func (br *batchRecords) last(t *table, part int32) savedRecord { return br.known[br.key(t, part)] }

// forget drops the known records of a table.
func (br *batchRecords) forget(t *table) {
	for part := range int32(partitions) {
		delete(br.known, br.key(t, part))
	}
}

// overlaps reports whether any row that the record n lists is still unpublished, which shows that n's batch was interrupted. It looks
// among the rows that were just read, and queries the table if such a row could lie beyond them. If n lists no ids, the result is false.
//
// Two ids may have the same four-byte hash. That gives a wrong true, which only costs a read of the stream.
func (br *batchRecords) overlaps(ctx context.Context, t *table, part int32, rows *unpublished, n *batchRecord) (found bool, err error) {
	if len(n.IDs) == 0 || rows.orderValues[0] > n.Last {
		return false, nil
	}
	had := ranksOf(n.IDs)
	found = slices.ContainsFunc(rows.ids, func(id int64) bool { return had[uint32(id)] > 0 })
	if found || !rows.full || rows.orderValues[len(rows.orderValues)-1] >= n.Last {
		return found, nil
	}
	var ids []int64
	for id := range had {
		ids = append(ids, int64(id))
	}
	err = br.db.withSQL(ctx, func() error {
		return t.query(ctx, t.sql.Listed(false), []any{[]int32{part}, ids}, func(*row) bool { found = true; return false })
	})
	return found, err
}

// ranksOf maps each four-byte hash in a list like batchRecord.IDs to its position in the list, counted from 1. So 0 means that a row is not
// listed, and a lower rank that it was read earlier.
func ranksOf(ids []byte) map[uint32]int {
	ranks := map[uint32]int{}
	for i := range len(ids) / 4 {
		ranks[binary.BigEndian.Uint32(ids[4*i:])] = i + 1
	}
	return ranks
}

func (br *batchRecords) key(t *table, part int32) string {
	return parking.PollKey(br.res.Config.Source.Name, t.Table.Name, int(part))
}

// batchKey describes the batch record under a key, with the advice that an operator gets if it is damaged. Deleting the record would hide an
// interrupted batch, whose rows would be sent again. So the advice is to write a record that says that any row may have been sent. Batches
// then search the whole stream, until the partition has no backlog.
func batchKey(key string, o *source.Outbox) kvrecord.Record[batchRecord] {
	anyRow := fmt.Sprintf(`{"stream":%s,"interrupted":{"after":0,"first":%d,"last":%d}}`, pgjson.AppendString(nil, []byte(o.StreamName)), int64(lowest), int64(math.MaxInt64))
	return kvrecord.Record[batchRecord]{
		Key: key, Table: o.Table.Name, Holds: "the record of the last batch of " + o.Table.Name + " in one partition",
		Step: "do not delete it. Replace it with one that lets the bridge search the whole stream for unmarked rows: " + kvrecord.PutCommand(key, anyRow),
	}
}

// readKey reads a record from the bucket. Unlike Record.Read, it returns an error if the bucket is missing: a running poller has
// opened the bucket, so it must have been lost.
func readKey[T any](ctx context.Context, conn *publish.Conn, record kvrecord.Record[T]) (value T, version kvrecord.Version, err error) {
	m, err := conn.Get(ctx, record.Key)
	if err != nil {
		return value, version, errorpolicy.FromNATS(err)
	}
	return record.Decode(m)
}

func (br *batchRecords) getRecord(ctx context.Context, t *table, key string) (n savedRecord, err error) {
	n.batchRecord, n.Version, err = readKey(ctx, br.res.Conn, batchKey(key, t.Outbox))
	return n, err
}

// retryIfChanged classifies the error of writing a batch record. The worker has just read or written that record under the partition's
// lock, so no other poller should have changed it. A revision conflict therefore becomes errRecordGone, and the next session reads the
// bucket again.
func retryIfChanged(err error) error {
	if errors.Is(err, publish.ErrChanged) {
		return errorpolicy.FromNATS(errRecordGone)
	}
	return errorpolicy.FromNATS(err)
}

// putRecord writes a batch record if its key is still at a version, and returns the new one. It leaves out lists of ids that
// would make the record too large for a NATS message.
func (br *batchRecords) putRecord(ctx context.Context, t *table, key string, n batchRecord, over kvrecord.Version) (kvrecord.Version, error) {
	if len(n.IDs)+len(n.Seen) > br.res.Conn.MaxPayload()/3 {
		n.Seen = nil
	}
	if len(n.IDs) > br.res.Conn.MaxPayload()/3 {
		n.IDs = nil
	}
	if i := n.Interrupted; i != nil && len(n.Open) > br.res.Conn.MaxPayload()/4 {
		// The ids of the interrupted rows do not fit into the record. Without them, any later row may be one of those. So the span is
		// widened to cover all later rows, and their batches search the stream.
		n.Open, n.Interrupted = nil, &span{i.After, i.First, math.MaxInt64}
	}
	return batchKey(key, t.Outbox).Write(ctx, slotlock.None, br.res.Conn, n, over)
}

// withMessages returns the batch's rows of one partition that must stay in its batch record: those that are finished, and those whose
// departure is stored. The result has full set, because the partition still has unpublished rows. So a record that is made from it is
// not Whole.
func (b *batch) withMessages(part int32) *unpublished {
	stored := &unpublished{full: true}
	for _, r := range b.rows {
		if r.part == part && (r.finished || r.hasLeft()) {
			stored.add(r)
		}
	}
	return stored
}

// narrow removes the rows that are known not to be stored from the records of a batch. The stream was full, time was up,
// or they are parked or wait behind another row.
//
// For example, a batch has read rows 41 to 43, and the full stream has refused row 43. If the record kept that row, the next batch would
// find it unpublished, assume an interruption, and read the stream for nothing.
//
// Call it only if every message was answered. A stored row that is removed from the record would be sent again.
func (br *batchRecords) narrow(ctx context.Context, b *batch) error {
	if b.isFinished() {
		return nil
	}
	for part, read := range b.read {
		stored := b.withMessages(part)
		if len(stored.ids) == len(read.ids) {
			continue
		}
		key := br.key(b.table, part)
		saved := br.known[key]
		if len(stored.ids) == 0 {
			saved.coverPreviousBatch()
		} else {
			saved.cover(saved.After, stored)
			if b.sql.ByID {
				saved.Rows = pack(stored.ids)
			}
		}
		var err error
		if saved.Version, err = br.putRecord(ctx, b.table, key, saved.batchRecord, saved.Version); err != nil {
			return retryIfChanged(err)
		}
		br.known[key] = saved
	}
	return nil
}

// savedRecord is a batch record with its revision in the bucket. The next write names that revision, so it fails if another worker has
// written in between.
type savedRecord struct {
	batchRecord
	kvrecord.Version
	// replaced is the record that this one has overwritten. It is kept in memory only, for coverPreviousBatch.
	replaced batchRecord
	// lastText is the highest orderText among the rows of the record's batch. It is "" if that is not known, or if the table is not
	// ordered by a text or a UUID. It is kept in memory only: see endsAfterText.
	lastText string
}

// coverPreviousBatch makes the record describe the rows of the previous batch again. It is for a batch that has stored none of its own
// rows, as when the stream is full. An earlier interruption stays recorded.
func (r *savedRecord) coverPreviousBatch() {
	r.span = r.replaced.span
	r.FirstID = r.replaced.FirstID
	r.LastSecondOrderValue = r.replaced.LastSecondOrderValue
	r.IDs = r.replaced.IDs
	r.Rows = r.replaced.Rows
	r.lastText = ""
	r.Whole = false
}

// share exchanges the batch records of locked partitions with the other workers of this instance. The record with the higher revision
// wins. That saves reading it from NATS.
//
// A worker that has lost its locks could get the record of a later batch here, and must not overwrite it. So between this call and the
// write, an SQL statement must succeed in the batch's transaction.
func (br *batchRecords) share(t *table, parts []int32) {
	for _, part := range parts {
		key := br.key(t, part)
		value, _ := t.adopted.newestRecords.Load(key)
		if other, _ := value.(savedRecord); other.Revision > br.known[key].Revision {
			br.known[key] = other
		} else if other.Revision < br.known[key].Revision {
			t.adopted.newestRecords.Store(key, br.known[key])
		}
	}
}

// readUnknown reads the record of each locked partition, unless this worker knows one already. That saves writeRecord a write that would
// fail, and a ping. As with share, an SQL statement must succeed in the batch's transaction between this call and the write.
// A record that cannot be read is left out, and writeRecord meets the error again.
func (br *batchRecords) readUnknown(ctx context.Context, t *table, parts []int32) map[int32]savedRecord {
	if t.sql.ByID || t.sql.Whole { // such a batch reads its records anyway, or locks partitions without rows too
		return nil
	}
	unknown := slices.DeleteFunc(slices.Clone(parts), func(part int32) bool { return br.last(t, part).Revision != 0 })
	read, _ := eachPartition(slices.Values(unknown), func(part int32) (savedRecord, error) { return br.getRecord(ctx, t, br.key(t, part)) })
	return read
}

// followingRecord is the record of a new batch in one partition. from is the stream sequence after which its rows are searched, or noneSent.
type followingRecord struct {
	saved savedRecord
	from  uint64
}

// writeRecords writes a batch record for each partition whose rows are about to be published. If an earlier batch was interrupted,
// it returns the stream sequence after which the stream has to be read first; otherwise noneSent. end is the stream's last sequence.
func (br *batchRecords) writeRecords(ctx context.Context, b *batch, end uint64) (after uint64, err error) {
	written, errs := eachPartition(maps.Keys(b.read), func(part int32) (r followingRecord, err error) {
		r.saved, r.from, err = br.writeRecord(ctx, b, part, end)
		return r, err
	})
	after = noneSent
	for part, r := range written {
		br.known[br.key(b.table, part)] = r.saved
		after = min(after, r.from)
	}
	return after, errors.Join(errs...)
}

// unpublished describes the rows that a batch has read from one partition. Each slice has one element for each row, in the table's
// order. full means that the read was cut short, so the partition may have more.
type unpublished struct {
	// lastText is the value of the last row's order column, if that is a text or a UUID. endsAfterText compares it with that of the
	// previous batch.
	lastText    string
	orderValues []int64
	// ids holds the hash of each row's id, which is what a batch record lists.
	ids []int64
	// released holds the row.releasedAt of each row, which is 0 unless it has waited for a retry or a discard.
	released []uint64
	// secondOrderValues holds the order column that follows the due column, such as seq. All are 0 in a table without a due column.
	secondOrderValues []int64
	full              bool
}

func (u *unpublished) add(r *row) {
	u.orderValues = append(u.orderValues, r.orderValue)
	u.lastText = r.orderText
	u.ids = append(u.ids, r.id)
	u.released = append(u.released, r.releasedAt)
	u.secondOrderValues = append(u.secondOrderValues, r.secondOrderValue)
}

// endsAfter reports whether the last of these rows sorts after the last row of the batch that n describes. The read has then passed
// all of that batch's rows, so any that is still due is among these.
func (u *unpublished) endsAfter(n *batchRecord) bool {
	last := len(u.orderValues) - 1
	if u.orderValues[last] != n.Last {
		return u.orderValues[last] > n.Last
	}
	return u.secondOrderValues[last] > n.LastSecondOrderValue
}

// endsAfterText is endsAfter for a table that is ordered by a text or a UUID. No record in the bucket stores that text, so it uses known,
// the record that this session has last written. revision is that of the record in the bucket. The result is false if that is another
// record, or if a text is not ASCII, because the database's encoding may sort it differently. A wrong false only costs a query.
func (u *unpublished) endsAfterText(known *savedRecord, revision uint64) bool {
	if known.Revision != revision || known.lastText == "" {
		return false
	}
	isASCII := !strings.ContainsFunc(known.lastText+u.lastText, func(r rune) bool { return r > unicode.MaxASCII })
	return isASCII && u.lastText > known.lastText
}

// earliest returns the two order values of the first row that may have lost its mark in a failover. revision is that of the
// partition's batch record.
//
// An unpublished row that sorts before the last batch suggests such a loss. But a row that was parked, or waited behind a parked row,
// is old for another reason. So earliest skips the rows that were released after the record was written. If it skips all rows, both
// results are math.MaxInt64.
func (u *unpublished) earliest(revision uint64) (first, second int64) {
	for i, orderValue := range u.orderValues {
		// If the read was cut short, the rows after it are unknown, and may have lost their marks. The last row that was read stands for
		// them, so it is never skipped.
		precedesUnread := u.full && i == len(u.orderValues)-1
		if u.released[i] < revision || precedesUnread {
			return orderValue, u.secondOrderValues[i]
		}
	}
	return math.MaxInt64, math.MaxInt64
}

// isFirstRowUnpublished reports whether the first row of a partition's previous batch is unpublished. That shows an interruption. It queries the
// table only if a row with that order value was read, is parked, or may lie beyond those that were read.
func (br *batchRecords) isFirstRowUnpublished(ctx context.Context, t *table, part int32, rows *unpublished, before *batchRecord) (is bool, err error) {
	i, found := slices.BinarySearch(rows.orderValues, before.First)
	mayBeUnread := rows.full && i == len(rows.orderValues)
	if !found && !mayBeUnread && !br.parked.isParked(t, before.First) {
		return false, nil
	}
	err = br.db.withSQL(ctx, func() error {
		return br.db.QueryRow(ctx, t.sql.Has(), []int32{part}, before.First, before.FirstID).Scan(&is)
	})
	return is, err
}

// writeRecord decides whether the previous batch of one partition was interrupted, and writes the record of the new batch. after is as
// for follow.
//
// It assumes that the last record that this worker knows of the partition is current, which saves a read. If another instance has written one
// since, the write fails. It then reads that record, and decides again.
func (br *batchRecords) writeRecord(ctx context.Context, b *batch, part int32, end uint64) (saved savedRecord, after uint64, err error) {
	t, rows := b.table, b.read[part]
	key, stream := br.key(t, part), t.Stream.Name
	known := br.known[key]
	// fresh means that this is the worker's first batch of the partition. A failover may have come since the last one, and lost marks.
	fresh := known.Revision == 0
	if fresh {
		known = b.earlier[part]
	}
	for {
		before, interrupted := known.batchRecord, false
		switch {
		case before.Stream != stream:
			before = batchRecord{Stream: stream}
		case before.After > end:
			return known, 0, errorpolicy.FromNATS(lostAfter(stream, end, before.After))
		default:
			if interrupted, err = br.isFirstRowUnpublished(ctx, t, part, rows, &before); err == nil && !interrupted {
				interrupted, err = br.overlaps(ctx, t, part, rows, &before)
			}
			if err != nil {
				return known, 0, err
			}
			// No row of the previous batch is unpublished, but a failover may have lost those rows altogether, and the marks of earlier ones. So a
			// row that does not sort after that batch also counts as a sign of an interruption.
			if !interrupted && fresh {
				earliest, _ := rows.earliest(known.Revision)
				interrupted = earliest <= before.Last
			}
		}

		next, after := before.follow(rows, end, interrupted, time.Now())
		if interrupted && next.First < before.First {
			if after, err = br.reachBack(ctx, b, part, known.Revision, &next, after); err != nil {
				return known, 0, err
			}
		}
		version, err := br.putRecord(ctx, t, key, next, known.Version)
		if err == nil {
			return savedRecord{batchRecord: next, Version: version, replaced: before}, after, nil
		}
		if !errors.Is(err, publish.ErrChanged) {
			return known, 0, errorpolicy.FromNATS(err)
		}

		// Another worker or instance has written the record, so known is out of date. Read the current record, and decide again.
		other, err := br.getRecord(ctx, t, key)
		if err != nil {
			return known, 0, err
		}
		// If this worker has lost its locks, other may be the record of a batch that is running elsewhere. That must not be overwritten.
		if err := br.db.confirmLocks(ctx); err != nil {
			return known, 0, err
		}
		if known.Revision != 0 && other.Revision == 0 {
			return known, 0, errorpolicy.FromNATS(errRecordGone)
		}
		known = other
	}
}

// errRecordGone means that a batch record was removed: by tidegate accept, or with the bucket. The next session reads the bucket again.
var errRecordGone = fmt.Errorf("the bucket %s was changed: %w", publish.ParkedBucket, errUnknownOutcome)
