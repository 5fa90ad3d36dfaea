package parker

import (
	"context"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

// requests holds the session's progress with requests. A command, such as tidegate parked retry, writes a request to the bucket. The
// session carries it out, and writes an answer there, for which the command waits.
type requests struct {
	// publishing is the request to publish rows that is being carried out, or nil.
	publishing *activeRequest
	// forgets holds the unanswered requests to forget rows, the oldest first.
	forgets []*forgetRequest
	// asking is set while a background job looks for the next request in the bucket, so that no second one is started.
	asking bool
	// after is the bucket's revision of the last request that was begun, or found to be finished. The next read asks for the request after
	// it.
	after uint64
	// askAt is when to look for the next request.
	askAt time.Time
	// foundAt is when a request was last found. For attentiveFor after that, the session looks for requests more often.
	foundAt time.Time
	// awaitsNext is set when a command has announced that a further request will follow. It is the time until which the session looks for
	// that one very often, every nextRequestEvery.
	awaitsNext time.Time
	// spareSQL passes a connection to PostgreSQL from one read of requested rows to the next, which then need not open its own: see
	// offerSQL.
	spareSQL chan source.LazySQL
	// storedRows finds the rows of a repair that the stream has stored since the command looked, so that they are not stored twice. Only
	// the goroutine that reads requested rows uses it, and only one of those runs at a time.
	storedRows bucket.StoredRows
}

// activeRequest is a request that the session carries out.
type activeRequest struct {
	parking.Request
	parking.Answer
	// revision is the request's revision in the bucket, which also names the key of its answer. It is 0 for a retry that Load has started
	// by itself, which gets no answer.
	revision uint64
	// open counts the rows that have no result yet. The answer is written when it reaches 0. While the rows are being started, it is one
	// higher, so that early results cannot cause an early answer.
	open int
	// The remaining fields are for a request to publish rows, which is carried out in batches. busy is true from the start of a batch
	// until its answer is stored. answer is the write for that answer. It is reserved before the batch is published, so no checkpoint
	// passes the batch's messages first. After a crash, the next session finds them, and does not store them again.
	busy   bool
	answer *inflight.Row
	// reading is true while the next batch is read from the table, which overlaps with publishing. ahead holds that batch until its turn
	// comes.
	reading bool
	ahead   *readAhead
}

// readAhead is a batch of requested rows that was read from the table, and is not published yet. A nil in rows stands for a row that
// cannot be sent, and refused has its reason at the same index.
type readAhead struct {
	rows    []*inflight.Row
	refused []string
}

// requestedRow is the Owner of a row that a command wants published. It leads from the row to the request, so that the row's result can go
// into the answer.
type requestedRow struct {
	*activeRequest
	// index is the row's place in the request's Keys.
	index int
}

const (
	// requestEvery is how often requests are looked for while rows are parked, and for attentiveFor after a request. At other times,
	// idleRequestEvery applies.
	requestEvery     = 250 * time.Millisecond
	attentiveFor     = 10 * time.Second
	idleRequestEvery = 2 * time.Second
	// nextRequestEvery is how often requests are looked for after a request that has announced another one. That lasts for one period of
	// requestEvery.
	nextRequestEvery = 5 * time.Millisecond
)

// startRequest continues the request to publish rows, and looks for new requests. Requests begin in the order of their revisions, so one
// that has to wait also delays all later ones.
func (p *Parker) startRequest(now time.Time) {
	p.publishNext(now)
	if p.asking || now.Before(p.askAt) || !p.res.Link.State().Up {
		return
	}

	p.asking = true
	switch {
	case now.Before(p.awaitsNext):
		p.askAt = now.Add(nextRequestEvery)
	case len(p.rows) > 0 || now.Sub(p.foundAt) < attentiveFor:
		p.askAt = now.Add(requestEvery)
	default:
		p.askAt = now.Add(idleRequestEvery)
	}

	after := p.after
	p.session.Spawn(func(ctx context.Context) {
		next, err := p.nextRequest(ctx, after)
		// The operator may have raised max_payload in order to retry a row. Update the limits here, outside the loop, because reading
		// max_payload can block while the client reconnects.
		p.res.Pool.LimitChanges(p.res.Config.Publish.MaxRow, p.res.Conn.MaxPayload())
		p.session.Post(ctx, func(now time.Time) error {
			p.asking = false
			if err != nil && ctx.Err() == nil {
				p.session.Log.Warn("cannot read requests of commands; retrying", "error", err)
			}
			if next == nil { // there is none, or the read has failed
				return nil
			}
			p.foundAt = now
			// If the request has to wait for another, p.after stays, so the next look finds it again.
			if p.begin(next, now) {
				p.after = next.Revision
				p.askAt = time.Time{}
			}
			return nil
		})
	})
}

// nextRequest returns the first request after a revision, or nil. It may run outside the loop.
func (p *Parker) nextRequest(ctx context.Context, after uint64) (*parking.Received, error) {
	return parking.NextRequest(ctx, p.res.Conn, p.res.Config.Source.Name, after, p.session.Log)
}

// begin starts a request, unless it was finished or removed. It returns false if the request has to wait until another one is
// finished.
func (p *Parker) begin(next *parking.Received, now time.Time) bool {
	if !next.IsOpen() {
		return true
	}
	if next.Request.Action == parking.Publish && p.publishing != nil {
		return false
	}
	a := &activeRequest{Request: *next.Request, Answer: next.Answer, revision: next.Revision}
	if a.Refused == nil {
		a.Refused = map[int]string{}
	}
	next.LogReceived(p.session.Log)
	switch a.Action {
	case parking.Copy:
		p.beginCopy(a)
	case parking.Forget:
		p.beginForget(a, now)
	case parking.Publish:
		p.publishing = a
		// An earlier session may have published some of the rows, and crashed before it answered. Reserve the answer at once, so that no
		// checkpoint passes those messages before this session has recognized them.
		if p.mayPublish(a) {
			a.answer = p.reserveAnswer(a)
		}
	default:
		p.retryOrDiscard(a, now)
	}
	return true
}

// beginCopy passes a request of tidegate snapshot to the copier. The answer only says whether the copier has accepted it. The command
// then watches the checkpoint for the snapshot's progress.
func (p *Parker) beginCopy(a *activeRequest) {
	p.session.RequestCopy(a.Table, changes.Run{ID: a.Run, Why: "tidegate snapshot", Box: a.Box}, func(refused string) {
		a.Done = true
		if refused != "" {
			a.Refused[0] = refused
		}
		p.answer(a, p.reserveAnswer(a), time.Now())
	})
}

// retryOrDiscard starts to retry or to discard the rows that a request names. The answer is written when every row has a result, which
// is usually after this returns.
//
// A row is refused if another request is at work on it, or if its entry has changed since the command read it. A row that is resolved
// already counts as a success if that is what the request asks for: a session may have done the work, and crashed before it answered. A
// row that is not in p.rows counts as released, because released rows are dropped from there.
func (p *Parker) retryOrDiscard(a *activeRequest, now time.Time) {
	a.open = len(a.Rows) + 1 // one extra, which the last line takes off, so no answer is written before all rows are started
	retried := map[*parkedQueue]bool{}
	for i, ref := range a.Rows {
		kept := p.rows[ref.Name]
		switch {
		case kept == nil || !kept.State.Unresolved(): // it is resolved already
			as := parking.Released
			if kept != nil {
				as = kept.State
			}
			isAsRequested := (as == parking.Released) == (a.Action == parking.Retry)
			if !isAsRequested {
				a.Refused[i] = parking.RefusedAlready(as)
			}
			a.open--
		case kept.busy || kept.isCommanded():
			a.Refused[i] = "another request for it is in progress"
			a.open--
		case !kept.IsAsSeen(ref):
			a.Refused[i] = parking.RefusedChanged
			a.open--
		case a.Action == parking.Retry:
			kept.request = a
			retried[kept.queue] = true
		default:
			kept.request = a
			p.resolve(kept, parking.Discarded, now)
		}
	}

	for q := range retried {
		q.extendRetry()
		q.releasing = true // otherwise advanceQueue would not refuse the retry of a row behind one that stays parked
		p.advanceQueue(q, now)
	}
	p.answerRows(a, now)
}

// recordResult ends the retry or discard of one row, and counts its result towards the command's answer. refused says why it has failed,
// and is empty after a success. No answer is due if the row has no request, or if Load has started the retry without a command.
func (p *Parker) recordResult(kept *parkedRow, refused string) {
	a := kept.request
	kept.follows, kept.tooLarge, kept.fault = false, false, nil
	kept.request = nil
	if a == nil || a.revision == 0 {
		return
	}
	for i, ref := range a.Rows {
		if refused != "" && ref.Name == kept.Name {
			a.Refused[i] = refused
		}
	}
	p.answerRows(a, time.Now())
}

// answerRows counts one result of a request to retry or discard rows. After the last one, it writes the answer.
func (p *Parker) answerRows(a *activeRequest, now time.Time) {
	a.open--
	if a.open == 0 {
		a.Finished, a.Done = len(a.Rows), true
		p.answer(a, p.reserveAnswer(a), now)
	}
}

// reserveAnswer reserves the write that will store the answer to a request in the bucket. No checkpoint passes later messages until
// that write is done.
func (p *Parker) reserveAnswer(a *activeRequest) *inflight.Row {
	return p.session.ReserveBucketWrite([]byte(parking.AnswerKey(p.res.Config.Source.Name, a.revision)))
}

// answer writes the progress of a request to the bucket, through the write by, which comes from reserveAnswer. A request to publish rows
// goes on only when its answer is stored, and so does the next such request. So after a crash, at most one batch is done again.
func (p *Parker) answer(a *activeRequest, by *inflight.Row, now time.Time) {
	source := p.res.Config.Source.Name
	a.Answer.Fill(&by.Pub.Msg, source, p.res.Conn.PutSubject(parking.AnswerKey(source, a.revision)))
	by.Stored = func(_ uint64, now time.Time) {
		a.busy, a.answer = false, nil
		if a.Done && p.publishing == a {
			p.publishing = nil
			if a.More {
				p.askAt, p.awaitsNext = now, now.Add(requestEvery)
			}
		}
	}
	p.session.Send(by, now)
}

// resumeRequests starts the open requests from before this session, and does so before any row is released. Otherwise the session could
// publish a waiting row that an operator has asked to discard. It stops at the first request that has to wait for another, and
// startRequest continues from there.
func (p *Parker) resumeRequests(ctx context.Context) error {
	for {
		next, err := p.nextRequest(ctx, p.after)
		if err != nil || next == nil {
			return errorpolicy.FromNATS(err)
		}
		if !p.begin(next, time.Now()) {
			return nil
		}
		p.after = next.Revision
	}
}

func (p *Parker) mayPublish(a *activeRequest) bool { return isDue(&a.Request, p.session.Saved()) }

// isDue reports whether a request to publish rows may begin. r.After is the LSN at which the command has selected the rows. Until the
// saved checkpoint has reached it, the slot may still send those rows, and they would be stored twice. A request without a valid LSN
// does not wait for that.
//
// A repair, which asks for rows that the stream lacks, also waits for the end of a replay or an initial copy. Those may publish the same
// rows. A deliberate redelivery does not wait for them.
func isDue(r *parking.Request, saved publish.Checkpoint) bool {
	if r.IsRepair() && saved.IsCopying() {
		return false
	}
	after, err := decoder.ParseLSN(r.After)
	return err != nil || saved.Confirmable >= after
}

// publishNext goes on with the request to publish rows: it sends those that were read ahead, and reads the next in the background.
func (p *Parker) publishNext(now time.Time) {
	a := p.publishing
	if a == nil || !p.mayPublish(a) {
		return
	}
	if !a.busy && a.ahead != nil {
		next := a.ahead
		a.busy, a.ahead = true, nil
		p.publishRequested(a, next.rows, next.refused, now)
	}

	keys := a.Keys[min(a.Finished, len(a.Keys)):]
	hasNextRows := a.reading || a.ahead != nil
	publishesLastRows := a.busy && len(keys) == 0
	if hasNextRows || publishesLastRows || now.Before(p.fetchAfter) {
		return
	}

	a.reading = true
	p.session.Spawn(func(ctx context.Context) {
		if err := p.storedRows.Find(ctx, p.res, &a.Request); err != nil {
			// The read is tried again later. If it has failed because the stream has lost messages, the session's own check reports that.
			p.session.Post(ctx, func(now time.Time) error {
				p.readAgainLater(a, err, now)
				return nil
			})
			return
		}

		bounded, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		reader := bucket.NewReader(p.res)
		select {
		case reader.SQL = <-p.spareSQL:
		default:
		}
		rows, refused, err := reader.ReadRequested(bounded, &a.Request, keys[:min(len(keys), bucket.RequestedRows)])
		p.storedRows.Skip(rows)
		var offering sync.WaitGroup
		defer offering.Wait()
		offering.Go(func() { p.offerSQL(ctx, reader.SQL) })
		p.session.Post(ctx, func(now time.Time) error {
			switch {
			case err == nil:
				a.reading, a.ahead = false, &readAhead{rows, refused}
				p.publishNext(now)
			case errorpolicy.Fatal(err) != nil:
				return err
			default:
				p.readAgainLater(a, err, now)
			}
			return nil
		})
	})
}

// readAgainLater logs that a read of requested rows has failed, and lets publishNext repeat it after a second.
func (p *Parker) readAgainLater(a *activeRequest, err error, now time.Time) {
	p.session.Log.Warn("cannot read the rows of a request; retrying", "error", err)
	a.reading = false
	p.fetchAfter = now.Add(time.Second)
}

// offerSQL hands a database connection to the next read of requested rows, or closes it if none begins soon. A new connection for each
// batch would be slower, because its server process would have to map the pages of the table's index again.
func (p *Parker) offerSQL(ctx context.Context, sql source.LazySQL) {
	select {
	case p.spareSQL <- sql:
		return
	case <-time.After(2 * requestEvery):
	case <-ctx.Done():
	}
	sql.Close(ctx)
}

// publishRequested sends one batch of a request's rows. A nil in rows stands for a row that cannot be sent, and refused has its reason
// at the same index. a.Finished counts the batch at once, so that publishNext can read the next one. The command sees that count only in
// the answer, which is written when every row of the batch has a result.
func (p *Parker) publishRequested(a *activeRequest, rows []*inflight.Row, refused []string, now time.Time) {
	if a.answer == nil {
		a.answer = p.reserveAnswer(a)
	}
	a.open = len(rows) + 1 // one extra, which the last line takes off, so no answer is written before all rows are started
	first := a.Finished
	a.Finished += len(rows)
	for i, r := range rows {
		if r == nil {
			a.Refused[first+i] = refused[i]
			a.open--
			continue
		}
		r.Owner = &requestedRow{a, first + i}
		p.session.PublishOutOfOrder(r)
	}
	p.publishedOne(a, now)
}

// refuseRequested is called for each row that is being parked. If a command has asked to publish that row, the command's answer lists it
// as refused, with the reason, so the command does not wait for the row's release. A row that first waits in memory comes here twice.
// Clearing r.Owner makes it count only once.
func (p *Parker) refuseRequested(r *inflight.Row, now time.Time) {
	asked, ok := r.Owner.(*requestedRow)
	if !ok {
		return
	}
	r.Owner = nil
	asked.Refused[asked.index] = parking.RefusedBehindParked
	if r.Unpublishable != nil {
		asked.Refused[asked.index] = r.Unpublishable.Error()
	}
	p.publishedOne(asked.activeRequest, now)
}

// publishedOne counts one result in the current batch of a request, and writes the answer after the last one.
func (p *Parker) publishedOne(a *activeRequest, now time.Time) {
	a.open--
	if a.open == 0 {
		a.Done = a.Finished >= len(a.Keys)
		p.answer(a, a.answer, now)
	}
}
