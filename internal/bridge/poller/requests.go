package poller

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// requests holds the requests of commands that have no final answer. Every instance reads all of them, so none is lost when an instance
// ends.
//
// A request to retry or discard rows only changes their states, by compare-and-set. The next batch with these rows acts on that. When
// every row has a result, the first instance that sees it writes the answer. A request to publish rows is carried out by the instance that
// has locked it.
type requests struct {
	open []*request
	// seen is the revision up to which requests were read.
	seen   uint64
	readAt time.Time
	// storedRows finds the requested rows that need not be published any more.
	storedRows bucket.StoredRows
}

type request struct {
	*parking.Request
	revision uint64
}

const (
	requestEvery = 250 * time.Millisecond
	// readTimeout ends the reading of requested rows while there is still time to publish those that were read.
	readTimeout = 15 * time.Second
	// searchTime is how long the search for stored rows may keep the poller from its other work. The next pass continues it.
	searchTime = 5 * time.Second
)

// carryOutRequests carries out requests as far as possible. It reports whether it has changed anything.
func (p *Poller) carryOutRequests(ctx context.Context) (changed bool, err error) {
	if time.Since(p.readAt) < requestEvery {
		return false, nil
	}
	p.readAt = time.Now()
	if err := p.readRequests(ctx); err != nil || len(p.requests.open) == 0 {
		return false, errorpolicy.FromNATS(err)
	}
	if _, err := p.readParked(ctx); err != nil {
		return false, err
	}

	finished := map[*request]bool{}
	for _, r := range p.requests.open {
		var did, done bool
		did, done, err = p.carryOutRequest(ctx, r)
		changed = changed || did
		if err != nil { // it ends the session
			break
		}
		finished[r] = done
	}
	p.requests.open = slices.DeleteFunc(p.requests.open, func(r *request) bool { return finished[r] })

	if changed {
		p.readAt = time.Time{}
	}
	return changed, err
}

func (p *Poller) carryOutRequest(ctx context.Context, r *request) (changed, done bool, err error) {
	switch {
	case r.Action == parking.Publish && p.awaitsMapping(r.Table):
		return false, false, nil // it is left to an instance with the recorded mapping
	case r.Action == parking.Publish:
		if complete, err := p.findStoredRows(ctx, r); !complete {
			return true, false, err
		}
		return p.publishRequested(ctx, r)
	case r.Action == parking.Forget:
		done, err = p.forget(ctx, r)
		return false, done, err
	default:
		return p.retryOrDiscard(ctx, r)
	}
}

// awaitsMapping reports whether the named table is configured, but its recorded mapping is not this poller's, or it is paused.
func (p *Poller) awaitsMapping(name string) bool {
	return slices.ContainsFunc(p.tables, func(t *table) bool { return t.Table.Name == name && (!t.agreed || t.paused) })
}

// readRequests adds the unfinished requests that were written since the last call.
func (p *Poller) readRequests(ctx context.Context) error {
	for {
		next, err := parking.NextRequest(ctx, p.res.Conn, p.res.Config.Source.Name, p.requests.seen, p.res.Log)
		if err != nil || next == nil {
			return err
		}
		p.requests.seen = next.Revision
		if next.IsOpen() {
			next.LogReceived(p.res.Log)
			p.requests.open = append(p.requests.open, &request{next.Request, next.Revision})
		}
	}
}

// retryOrDiscard carries out a request to retry or discard parked rows. Its result depends only on the states of the rows, so any number of
// instances may do this, also repeatedly. It takes several calls: one changes the states, and a later one finds the results, answers, and returns
// done. changed means that the next call should follow soon.
func (p *Poller) retryOrDiscard(ctx context.Context, r *request) (changed, done bool, err error) {
	answer := parking.Answer{Refused: map[int]string{}, Finished: len(r.Rows), Done: true}
	for i, ref := range r.Rows {
		entry := p.parked.rows[ref.Name]
		switch {
		case entry == nil:
			if r.Action == parking.Discard {
				answer.Refused[i] = parking.RefusedAlready(parking.Released)
			}
		case entry.State == parking.Discarded:
			if r.Action == parking.Retry {
				answer.Refused[i] = parking.RefusedAlready(parking.Discarded) + ", or was marked or deleted in its table"
			}
		case entry.IsAsSeen(ref) && r.Action == parking.Retry && p.tableOf(entry) == nil:
			answer.Refused[i] = parking.RefusedUnconfigured(entry.Table)
		case entry.IsAsSeen(ref) && p.tableOf(entry) != nil && !p.tableOf(entry).agreed: // this mapping may not find the row
			answer.Done = false
		case entry.IsAsSeen(ref):
			answer.Done = false
			// A row that is being retried is not discarded.
			discard := r.Action == parking.Discard && (entry.State == parking.Parked || p.tableOf(entry) == nil)
			if err := p.retryOrDiscardRow(ctx, entry, discard); err != nil {
				return changed, false, err
			}
			changed = true
		case entry.State == parking.Waiting:
			due, err := p.postponedTo(ctx, entry)
			if err != nil {
				return changed, false, err
			}
			if due == "" {
				// A batch has yet to try the row.
				answer.Done = false
			} else {
				answer.Refused[i] = "it is not due until " + due + ", and will be tried again then"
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
	return true, true, p.answer(ctx, r, &answer, 0)
}

// tableOf returns the table of a parked row, nil if it is not configured.
func (p *Poller) tableOf(r *parking.Row) *table {
	for _, t := range p.tables {
		if t.Table.Name == r.Table {
			return t
		}
	}
	return nil
}

// everyPartition returns the numbers of all partitions. Conditions with them can use the index of unpublished rows.
func everyPartition() (all []int32) {
	for part := range int32(partitions) {
		all = append(all, part)
	}
	return all
}

// retryOrDiscardRow discards or retries an unresolved row, unless another instance has changed its state. If the row was marked or deleted in
// its table by hand, there is nothing to retry, and it counts as discarded.
func (p *Poller) retryOrDiscardRow(ctx context.Context, entry *parking.Row, discard bool) error {
	state := parking.Discarded
	if !discard {
		unpublished, err := p.hasUnpublished(ctx, p.tableOf(entry), entry)
		if err != nil {
			return err
		}
		if unpublished {
			state = parking.Waiting
		}
	}
	err := p.amend(ctx, entry, func(r *parking.Row) { r.State, r.Remapped = state, 0 })
	if errors.Is(err, publish.ErrChanged) {
		return nil
	}
	return err
}

// amend changes the entry of a parked row. The error is publish.ErrChanged if another instance has changed it. It writes only to the bucket:
// entry stays as it is, and p.parked follows with the next readParked. An entry that is gone is no error.
func (p *Poller) amend(ctx context.Context, entry *parking.Row, change func(*parking.Row)) error {
	row, err := parking.Load(ctx, p.res.Conn, entry.Source, entry.Name)
	if err != nil || row == nil {
		return errorpolicy.FromNATS(err)
	}
	if row.Revision != entry.Revision {
		return publish.ErrChanged
	}
	change(row)
	var m event.Message
	p.fillEntry(row, &m)
	_, err = p.res.Conn.Put(ctx, parking.BucketKey(row.Source, row.Name), m.Body, row.Revision, m.Headers...)
	if errors.Is(err, publish.ErrChanged) {
		return err
	}
	return errorpolicy.FromNATS(err)
}

// findStoredRows continues the search for the rows of a request that their stream has by now, and reports whether it is complete.
func (p *Poller) findStoredRows(ctx context.Context, r *request) (complete bool, err error) {
	turn, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	err = p.storedRows.Find(turn, p.res, r.Request)
	if err != nil && turn.Err() != nil {
		return false, ctx.Err()
	}
	return err == nil, errorpolicy.FromNATS(err)
}

// publishRequested publishes the next rows of a request, unless another instance is doing that. Rows without a result are sent again by
// the next call, which recognizes those that are stored. The results are those of publishNext, or both false if another instance has the lock.
func (p *Poller) publishRequested(ctx context.Context, r *request) (changed, done bool, err error) {
	ctx, limit := newTimeLimit(ctx, p.whyOverdue)
	defer func() { err = limit.end(ctx, err) }()
	// An error must not leave the transaction and its lock open. The rollback fails only if ctx or the connection has ended, and then the
	// session ends too.
	defer func() { _ = p.rollback(ctx) }()
	if err := p.begin(ctx); err != nil {
		return false, false, err
	}

	var locked bool
	const lock = "SELECT pg_try_advisory_xact_lock(hashtextextended('tidegate publish ' || $1::text, 0))"
	if err := p.sql.QueryRow(ctx, lock, p.res.Config.Source.Name).Scan(&locked); err != nil {
		return false, false, err
	}
	if locked {
		if changed, done, err = p.publishNext(ctx, r); err != nil {
			return false, false, err
		}
	}
	_, err = p.sql.Exec(ctx, "commit")
	return changed, done, err
}

// publishNext publishes up to bucket.RequestedRows further rows of a request, and saves their results in its answer. The caller holds
// the advisory lock. changed reports progress, and done that every row of the request has a result.
func (p *Poller) publishNext(ctx context.Context, r *request) (changed, done bool, err error) {
	answer, revision, err := parking.ReadAnswer(ctx, p.res.Conn, p.res.Config.Source.Name, r.revision)
	if err != nil || answer.Done {
		return false, answer.Done, errorpolicy.FromNATS(err)
	}

	keys := r.Keys[min(answer.Finished, len(r.Keys)):]
	keys = keys[:min(len(keys), bucket.RequestedRows)]
	reading, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	reader := bucket.NewReader(p.res)
	rows, refused, err := reader.ReadRequested(reading, r.Request, keys)
	reader.SQL.Close(ctx)
	if err != nil {
		return false, false, err
	}
	p.storedRows.Skip(rows)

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
			if revision, err = p.putAnswer(ctx, r, &answer, revision); err != nil {
				if errors.Is(err, publish.ErrChanged) {
					err = nil
				}
				return false, false, errorpolicy.FromNATS(err)
			}
		}
		p.allowAtomic(false)
		err = p.whileLocked(ctx, stream, ping, func(ctx context.Context) error { return p.publishLate(ctx, items, stream, answer.From) })
		if err != nil && !errors.Is(err, errStreamFull) {
			return false, false, err
		}
	}

	// The answer counts rows from the first of the request, so it ends before the first row without a result.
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
			return answer.Finished > before, false, p.answer(ctx, r, &answer, revision)
		}
		answer.Finished++
	}

	answer.From = 0
	answer.Done = answer.Finished >= len(r.Keys)
	return true, answer.Done, p.answer(ctx, r, &answer, revision)
}

// publishLate publishes requested rows, except those that the stream already has at or after the sequence from. It sets row.finished for each
// row that is stored, now or before. It may leave the last rows to the next call. It must be called through whileLocked.
func (p *Poller) publishLate(ctx context.Context, items []inflight.Item, stream *publish.Stream, from uint64) error {
	tail, err := stream.ReadTail(ctx, from-1, p.res.Config.Source.Name)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	p.preparer.SetTail(stream, tail)
	clear(p.waiting)
	for began := time.Now(); len(items) > 0 && time.Since(began) < sendTime; {
		n, err := p.preparer.Prepare(ctx, items)
		if err != nil {
			return err
		}
		if err := p.sendLate(ctx, items[:n]); err != nil {
			return err
		}
		for _, it := range items[:n] {
			it.Row.DropMessages()
		}
		items = items[n:]

		if len(p.waiting) > 0 { // a row was taken back, and the later ones of its aggregate must not overtake it
			break
		}
	}
	return nil
}

// sendLate sends requested rows that are prepared, and takes them out of the budget.
func (p *Poller) sendLate(ctx context.Context, items []inflight.Item) error {
	now := time.Now()
	for _, it := range items {
		defer p.budget.Add(-it.Row.Pub.Size)
		switch {
		case it.Row.Pub.Done:
			ownerOf(it.Row).finished = true
		case it.Row.Unpublishable == nil:
			p.publisher.Add(&it.Row.Pub, now)
		}
	}
	return p.send(ctx)
}

// answer writes the answer to a request. If another instance was faster, its answer is the same.
func (p *Poller) answer(ctx context.Context, r *request, a *parking.Answer, revision uint64) error {
	_, err := p.putAnswer(ctx, r, a, revision)
	if errors.Is(err, publish.ErrChanged) {
		return nil
	}
	return errorpolicy.FromNATS(err)
}

func (p *Poller) putAnswer(ctx context.Context, r *request, a *parking.Answer, revision uint64) (uint64, error) {
	var m event.Message
	a.Fill(&m, p.res.Config.Source.Name, "")
	return p.res.Conn.Put(ctx, parking.AnswerKey(p.res.Config.Source.Name, r.revision), m.Body, revision, m.Headers...)
}
