package poller

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// requests holds the open requests of commands such as tidegate parked retry. A command writes its request to the bucket,
// and waits there for the answer. Every instance reads all requests, so none is lost when an instance ends.
//
//   - To retry or discard rows, an instance only changes the states of their entries, by compare-and-set. The next batch
//     that reads those rows does the rest. Once every row has a result, the first instance that notices writes the answer.
//   - To publish rows, an instance takes an advisory lock, so that only one sends them at a time.
//
// It belongs to the chores, and runs in their goroutine. It owns the fields from open on, and borrows the others.
type requests struct {
	worker   firstWorker
	res      *instance.Resources
	db       *connection
	tables   []*table
	parked   *parkedRows
	sender   *sender
	setbacks *setbacks
	full     *fullStreams

	open []*request
	// seen is the bucket's revision of the last request that was read. The next read asks for those after it.
	seen   uint64
	readAt time.Time
	// storedRows finds the requested rows that the stream has stored since the command looked, so that they are not stored twice.
	storedRows bucket.StoredRows
}

type request struct {
	*parking.Request
	revision uint64
}

const (
	requestEvery = 250 * time.Millisecond
	// readTimeout limits the reading of the rows that a command wants published. It is half of batchTimeout, which leaves time to publish
	// those that were read.
	readTimeout = 15 * time.Second
	// searchTime is how long findStoredRows may search the stream in one turn. The first worker then returns to its batches, and the next
	// pass continues the search.
	searchTime = 5 * time.Second
)

// carryOutRequests reads the new requests of commands, and takes the next step of each open one. It does that once in requestEvery, or
// at once if the last call has changed anything. It reports whether this call has.
func (q *requests) carryOutRequests(ctx context.Context) (changed bool, err error) {
	if time.Since(q.readAt) < requestEvery {
		return false, nil
	}
	q.readAt = time.Now()
	if err := q.readRequests(ctx); err != nil || len(q.open) == 0 {
		return false, errorpolicy.FromNATS(err)
	}
	if _, err := q.parked.refresh(ctx); err != nil {
		return false, err
	}

	finished := map[*request]bool{}
	for _, r := range q.open {
		var did, done bool
		did, done, err = q.carryOutRequest(ctx, r)
		changed = changed || did
		if err != nil { // the error ends the session, and the next one reads the open requests again
			break
		}
		finished[r] = done
	}
	q.open = slices.DeleteFunc(q.open, func(r *request) bool { return finished[r] })

	if changed {
		q.readAt = time.Time{}
	}
	return changed, err
}

func (q *requests) carryOutRequest(ctx context.Context, r *request) (changed, done bool, err error) {
	switch {
	case r.Action == parking.Publish && q.awaitsMapping(r.Table):
		return false, false, nil // it stays open, for a later call or for another instance
	case r.Action == parking.Publish:
		if complete, err := q.findStoredRows(ctx, r); !complete {
			return true, false, err
		}
		return q.publishRequested(ctx, r)
	case r.Action == parking.Forget:
		done, err = q.forget(ctx, r)
		return false, done, err
	default:
		return q.retryOrDiscard(ctx, r)
	}
}

// awaitsMapping reports whether a request to publish rows of the named table has to wait. It waits while the instances have
// not agreed on this worker's mapping, while a record of the table is damaged, and while the table is locked or has failed.
// It does not wait for a table that is not configured: those rows are refused.
func (q *requests) awaitsMapping(name string) bool {
	return slices.ContainsFunc(q.tables, func(t *table) bool { return t.Table.Name == name && (!t.agreed || t.paused || q.setbacks.has(t)) })
}

// readRequests adds the unfinished requests that were written since the last call.
func (q *requests) readRequests(ctx context.Context) error {
	for {
		next, err := parking.NextRequest(ctx, q.res.Conn, q.res.Config.Source.Name, q.seen, q.res.Log)
		if err != nil || next == nil {
			return err
		}
		q.seen = next.Revision
		if next.IsOpen() {
			next.LogReceived(q.res.Log)
			q.open = append(q.open, &request{next.Request, next.Revision})
		}
	}
}

// retryOrDiscard takes the next step of a request to retry or discard parked rows. It decides from the present state of each
// row, so any number of instances may call it, any number of times. changed means that the next call should follow soon, and
// done that the request is answered.
//
// For example, a retry takes at least two calls. The first changes the row from Parked to Waiting. A batch then publishes
// the row, or parks it again. A later call finds the entry gone or parked again, and answers with success or with the new
// reason.
func (q *requests) retryOrDiscard(ctx context.Context, r *request) (changed, done bool, err error) {
	answer := parking.Answer{Refused: map[int]string{}, Finished: len(r.Rows), Done: true}
	for i, ref := range r.Rows {
		entry := q.parked.named(ref.Name)
		t := q.tableOf(entry)
		switch {
		case entry == nil:
			if r.Action == parking.Discard {
				answer.Refused[i] = parking.RefusedAlready(parking.Released)
			}
		case entry.State == parking.Discarded:
			if r.Action == parking.Retry {
				answer.Refused[i] = parking.RefusedAlready(parking.Discarded)
			}
		case entry.IsAsSeen(ref) && r.Action == parking.Retry && t == nil:
			answer.Refused[i] = parking.RefusedUnconfigured(entry.Table)
		case entry.IsAsSeen(ref) && t != nil && !t.agreed && !discardsUnopened(r, entry, t):
			// This instance's mapping is not the recorded one, and may not find the row. So the request stays open, for another instance or
			// a later call.
			answer.Done = false
		case t != nil && (r.Action == parking.Retry && entry.IsAsSeen(ref) || entry.State == parking.Waiting) && q.setbacks.has(t):
			// The next step reads the row's table, which is locked or has failed. Discarding a parked row needs only the bucket.
			answer.Done = false
		case entry.IsAsSeen(ref) || entry.State == parking.Waiting:
			step, err := q.advance(ctx, r.Action, entry, entry.IsAsSeen(ref))
			if err != nil {
				return changed, false, q.containFor(ctx, entry, err)
			}
			changed = changed || step.changed
			if step.refused == "" {
				answer.Done = false
			} else {
				answer.Refused[i] = step.refused
			}
		case r.Action == parking.Retry:
			// The retry has failed, and the row was parked again.
			answer.Refused[i] = entry.Reason
		default:
			answer.Refused[i] = parking.RefusedChanged
		}
	}

	if !answer.Done {
		return changed, false, nil
	}
	return true, true, q.answer(ctx, r, &answer, 0)
}

// discardsUnopened reports whether a request discards a parked row of an outbox that has been set back since the start. Such an outbox has no
// mapping, and if it was dropped it never gets one.
func discardsUnopened(r *request, entry *parking.Row, t *table) bool {
	return r.Action == parking.Discard && entry.State == parking.Parked && t.described == nil
}

// containFor is contain for an error in handling a parked row: it sets back only the outbox of that row, and returns nil. If that
// outbox is not configured, or if the error concerns the whole session, it returns the error.
func (q *requests) containFor(ctx context.Context, entry *parking.Row, err error) error {
	if t := q.tableOf(entry); t != nil && concernsOneOutbox(err) {
		return q.worker.contain(ctx, t, err)
	}
	return err
}

// tableOf returns the table of a parked row, nil if it is not configured or r is nil.
func (q *requests) tableOf(r *parking.Row) *table {
	for _, t := range q.tables {
		if r != nil && t.Table.Name == r.Table {
			return t
		}
	}
	return nil
}

// everyPartition returns the numbers of all partitions. A statement about the whole table still lists them, so that
// PostgreSQL can use the index of unpublished rows.
func everyPartition() (all []int32) {
	for part := range int32(partitions) {
		all = append(all, part)
	}
	return all
}

// rowStep is the result of advance. Unless the row is refused, its request stays open.
type rowStep struct {
	changed bool
	refused string
}

// advance takes the next step for an entry that is as the command saw it, or whose retry is under way.
//
// No batch reads a row that was deleted or marked by hand. Its entry may be the event's last copy, so it stays parked until an operator
// discards it. A parked entry is not written for that, because a write may leave out its values: see fillEntry.
func (q *requests) advance(ctx context.Context, action parking.Action, entry *parking.Row, asSeen bool) (rowStep, error) {
	t, discard := q.tableOf(entry), asSeen && action == parking.Discard
	// A row whose retry is under way is not discarded, because a batch may be publishing it. The exception is a row that no batch reads.
	if discard && (entry.State == parking.Parked || t == nil) {
		return q.setState(ctx, entry, parking.Discarded)
	}
	if t == nil || !t.agreed { // another instance may find the row
		return rowStep{}, nil
	}

	switch unpublished, err := t.hasUnpublished(ctx, entry); {
	case err != nil:
		return rowStep{}, err
	case !unpublished && discard:
		return q.setState(ctx, entry, parking.Discarded)
	case !unpublished && entry.State == parking.Waiting: // if a batch has just published it, the entry has changed, and this does nothing
		return q.setState(ctx, entry, parking.Parked)
	case !unpublished:
		return rowStep{refused: refusedGone(entry)}, nil
	case asSeen:
		return q.setState(ctx, entry, parking.Waiting)
	}

	// The retry was requested, but no batch has tried the row yet.
	due, err := q.postponedTo(ctx, entry)
	if err != nil || due == "" {
		return rowStep{}, err
	}
	return rowStep{refused: "it is not due until " + due + ", and will be tried again then"}, nil
}

// refusedGone says why a row that hasUnpublished does not find is not retried.
func refusedGone(entry *parking.Row) string {
	return "it was deleted from table " + entry.Table + ", marked there, or given another id or order: undo that and retry the row, or discard it"
}

// setState changes the state of an entry. If another instance has changed the entry meanwhile, it does nothing.
func (q *requests) setState(ctx context.Context, entry *parking.Row, state parking.State) (rowStep, error) {
	err := q.parked.amend(ctx, entry, func(r *parking.Row) {
		r.State, r.Remapped = state, 0
		if state == parking.Parked {
			r.Reason = refusedGone(entry)
		}
	})
	return rowStep{changed: true}, unlessChanged(err)
}

// findStoredRows searches the stream for requested rows that were stored after the command found them missing. A repair
// would otherwise store them twice. It searches for at most searchTime, and reports whether the search is complete. The next
// call continues it.
func (q *requests) findStoredRows(ctx context.Context, r *request) (complete bool, err error) {
	turn, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	err = q.storedRows.Find(turn, q.res, r.Request)
	if err != nil && turn.Err() != nil {
		return false, ctx.Err()
	}
	return err == nil, errorpolicy.FromNATS(err)
}

// publishRequested publishes the next rows of a request, unless another instance is doing that. Rows without a result are sent again by
// the next call, which recognizes those that are stored. The results are those of publishNext, or both false if another instance has the lock.
func (q *requests) publishRequested(ctx context.Context, r *request) (changed, done bool, err error) {
	ctx, limit := newTimeLimit(ctx, q.sender.whyOverdue)
	defer func() { err = limit.end(ctx, err) }()
	// An error must not leave the transaction and its lock open. The rollback fails only if ctx or the connection has ended, and then the
	// session ends too.
	defer func() { _ = q.db.rollback(ctx) }()
	if err := q.db.begin(ctx); err != nil {
		return false, false, err
	}

	var locked bool
	const lock = "SELECT pg_try_advisory_xact_lock(hashtextextended('tidegate publish ' || $1::text, 0))"
	if err := q.db.QueryRow(ctx, lock, q.res.Config.Source.Name).Scan(&locked); err != nil {
		return false, false, err
	}
	if locked {
		if changed, done, err = q.publishNext(ctx, r); err != nil {
			return false, false, err
		}
	}
	_, err = q.db.Exec(ctx, "commit")
	return changed, done, err
}

// publishNext publishes up to bucket.RequestedRows further rows of a request, and saves their results in its answer. The caller holds
// the advisory lock. changed reports progress, and done that every row of the request has a result.
func (q *requests) publishNext(ctx context.Context, r *request) (changed, done bool, err error) {
	answer, revision, err := parking.ReadAnswer(ctx, q.res.Conn, q.res.Config.Source.Name, r.revision)
	if err != nil || answer.Done {
		return false, answer.Done, errorpolicy.FromNATS(err)
	}

	keys := r.Keys[min(answer.Finished, len(r.Keys)):]
	keys = keys[:min(len(keys), bucket.RequestedRows)]
	reading, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	reader := bucket.NewReader(q.res)
	rows, refused, err := reader.ReadRequested(reading, r.Request, keys)
	reader.SQL.Close(ctx)
	if err != nil {
		return false, false, err
	}
	q.storedRows.Skip(rows)

	var items []inflight.Item
	for _, in := range rows {
		if in != nil {
			in.Owner = &row{Row: in, requested: true}
			items = append(items, inflight.Item{Row: in})
		}
	}
	if len(items) > 0 {
		stream := items[0].Row.Outbox.Stream
		state, err := stream.Info(ctx)
		if err != nil {
			return false, false, errorpolicy.FromNATS(err)
		}
		// Save where the messages will begin before any is sent, so that the next attempt can find them after an interruption.
		if answer.From == 0 || answer.From > state.Last+1 {
			answer.From = state.Last + 1
			if revision, err = q.putAnswer(ctx, r, &answer, revision); err != nil {
				return false, false, errorpolicy.FromNATS(unlessChanged(err))
			}
		}
		q.sender.allowAtomic(false)
		err = q.sender.whileLocked(ctx, stream, ping, func(ctx context.Context) error { return q.sender.publishLate(ctx, items, stream, answer.From) })
		isFull := errors.Is(err, errStreamFull)
		if err != nil && !isFull {
			return false, false, err
		}
		unfinished := slices.DeleteFunc(slices.Clone(items), func(it inflight.Item) bool { return ownerOf(it.Row).finished })
		q.full.record(items[0].Row.Outbox, len(items)-len(unfinished), isFull)
	}

	// Record the results in the answer. Finished counts the rows from the first of the request, without gaps. So the count stops at the
	// first row that has no result yet, and the next call goes on from there.
	before := answer.Finished
	if answer.Refused == nil {
		answer.Refused = map[int]string{}
	}
	for i, in := range rows {
		switch {
		case in == nil:
			answer.Refused[answer.Finished] = refused[i]
		case in.Unpublishable != nil:
			answer.Refused[answer.Finished] = in.Unpublishable.Error()
		case !ownerOf(in).finished:
			return answer.Finished > before, false, q.answer(ctx, r, &answer, revision)
		}
		answer.Finished++
	}

	answer.From = 0
	answer.Done = answer.Finished >= len(r.Keys)
	return true, answer.Done, q.answer(ctx, r, &answer, revision)
}

// answer writes the answer to a request, provided that the stored answer is still at revision, which is 0 if there was none. If
// another instance has written first, that answer stays, and this is no error.
func (q *requests) answer(ctx context.Context, r *request, a *parking.Answer, revision uint64) error {
	_, err := q.putAnswer(ctx, r, a, revision)
	return errorpolicy.FromNATS(unlessChanged(err))
}

func (q *requests) putAnswer(ctx context.Context, r *request, a *parking.Answer, revision uint64) (uint64, error) {
	var m event.Message
	a.Fill(&m, q.res.Config.Source.Name, "")
	return q.res.Conn.Put(ctx, parking.AnswerKey(q.res.Config.Source.Name, r.revision), m.Body, revision, m.Headers...)
}
