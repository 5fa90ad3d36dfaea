package explain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// locate determines where the row is. The stream takes precedence over the parked rows. If neither has the row, locate waits a
// few seconds for a running bridge that may be about to publish it.
func (e *explaining) locate(ctx context.Context) error {
	e.as, _ = records.Of(e.Source, e.conn).CurrentIDs(ctx, e.sql, e.outbox) // findParked notes a bucket that cannot be read
	if e.Source.Polls() {
		defer e.noteDue()
		return e.locatePolled(ctx)
	}
	afterCommit, err := outboxsql.InsertLSN(ctx, e.sql)
	if err != nil {
		return err
	}
	for began := time.Now(); ; {
		srv, err := slot.Inspect(ctx, e.sql, e.Source.Slot) // read before the stream is searched, which then has every row that was confirmed
		if err != nil {
			return err
		}
		known, err := e.find(ctx)
		if err != nil || known {
			return err
		}
		confirmed := srv.Slot != nil && srv.Slot.Confirmed >= afterCommit
		bridgeRuns := srv.Slot != nil && srv.Slot.ActivePID != 0
		mayStillArrive := e.out.InTable && !confirmed && bridgeRuns
		if !mayStillArrive || time.Since(began) >= confirmTimeout {
			e.conclude(srv, confirmed)
			return e.correctFromRecords(ctx)
		}
		if err := retry.Sleep(ctx, confirmInterval); err != nil {
			return err
		}
	}
}

// locatePolled determines where a row of a polling source is. It does not wait, because the table shows whether the row is published.
func (e *explaining) locatePolled(ctx context.Context) error {
	known, err := e.find(ctx)
	if err != nil || known {
		return err
	}
	return e.concludePolled(ctx)
}

const pendingDetail = "it is not published yet: it waits for a running bridge (tidegate status), or behind a parked row of its aggregate (tidegate parked list)"

// concludePolled sets the state of a polled row that is neither in the stream nor parked, from its mark.
func (e *explaining) concludePolled(ctx context.Context) error {
	switch {
	case !e.out.InTable:
		e.conclude(nil, false)
	case e.marked:
		e.out.State = StateGone
		e.out.Detail = "it is marked as published, but stream " + e.out.Stream + " does not have it: it was removed since (max_age, a limit, a purge), or marked by hand or by another relay"
		return e.correctFromRecords(ctx)
	case !e.pending:
		e.out.State, e.out.Detail = StateExcluded, "its mark is neither pending nor done (outboxes[].published), so polling leaves it out"
	default:
		e.out.State, e.out.Detail = StateWaiting, pendingDetail
	}
	return nil
}

const (
	confirmInterval = 250 * time.Millisecond
	confirmTimeout  = 3 * time.Second // a little longer than a checkpoint and a status update take
)

// find looks for the row among the parked rows, and then in the stream. A released row moves that way, so it cannot slip through. known means that
// the state is set: the row is stored, parked, excluded, or was done before the takeover. locate calls it repeatedly, so each call replaces the
// notes.
func (e *explaining) find(ctx context.Context) (known bool, err error) {
	e.out.Notes = nil
	if err := e.findParked(ctx); err != nil {
		return false, err
	}
	if err := e.findCopies(ctx); err != nil {
		return false, err
	}
	if e.out.concludeFromFinds() {
		return true, nil
	}
	if e.excluded {
		e.concludeExcluded()
		return true, nil
	}
	return e.findDoneBefore(ctx)
}

// concludeFromFinds sets the state of a row that has a message or is parked, and reports whether it has done so.
func (e *Explanation) concludeFromFinds() bool {
	switch {
	case len(e.Copies) > 0:
		first := e.Copies[0]
		e.MsgID = first.MsgID()
		e.State = StatePublished
		e.Detail = fmt.Sprintf("stream %s has it at sequence %d, stored at %s", first.Stream, first.Seq, first.At.UTC().Format(time.RFC3339))
	case e.Parked != nil:
		e.State = string(e.Parked.State)
		e.Detail = parking.Readable(e.Parked.Reason)
		if e.Parked.State == parking.Waiting {
			e.Detail = "it waits behind a parked row of its aggregate"
		}
	default:
		return false
	}
	return true
}

func (e *explaining) concludeExcluded() {
	e.out.State, e.out.Detail = StateExcluded, "outboxes[].only excludes the row as it is now, and stream "+e.out.Stream+" does not have it"
}

// findCopies searches the row's present subject, and then the whole stream: the feature may have moved, the template may have changed,
// or the server may map subjects. Repeated searches only read what was stored since the last one. Redeliveries count if the
// stream has no other message of the row.
func (e *explaining) findCopies(ctx context.Context) error {
	subjects := []string{">"}
	if e.out.Message != nil && !e.blocked {
		subjects = append([]string{e.out.Message.Subject}, subjects...)
	}
	for _, subject := range subjects {
		err := e.search(ctx, subject)
		if lost := (*publish.LostError)(nil); errors.As(err, &lost) {
			e.out.Notes = append(e.out.Notes, "there is no stream "+e.out.Stream)
			return nil
		}
		if err != nil || len(e.out.Copies) > 0 {
			return errorpolicy.FromNATS(err)
		}
		e.seen[subject] = e.state.Last
	}
	e.out.Copies = e.redelivered
	return nil
}

// search looks for the row's messages under a subject, which may have wildcards.
// It replaces e.out.Copies, e.redelivered and e.state, and skips the sequences up to e.seen[subject].
// A missing stream is a *publish.LostError.
func (e *explaining) search(ctx context.Context, subject string) error {
	e.out.Copies, e.state = nil, publish.State{}
	e.redelivered = nil
	stream, err := e.conn.OpenStream(ctx, e.out.Stream, []string{subject})
	if err != nil {
		return err
	}
	stream.ReadOnly([]string{subject})
	if e.state, err = stream.Info(ctx); err != nil {
		return err
	}
	after := e.seen[subject]
	if after > e.state.Last { // the stream was deleted and created again
		after = 0
	}
	for m, err := range stream.Read(ctx, max(after, e.searchAfter(e.state)), e.state.Last) {
		if err != nil {
			return err
		}
		switch isCopy, isRedelivery := e.match(m); {
		case isCopy:
			e.out.Copies = append(e.out.Copies, m)
		case isRedelivery:
			e.redelivered = append(e.redelivered, m)
		}
	}
	return nil
}

// blockedSearch is how many of a stream's last messages are searched for a blocked row, which may just have been released.
const blockedSearch = 500

// searchAfter returns the stream sequence after which a search begins. It adds a note if that leaves messages out.
func (e *explaining) searchAfter(state publish.State) uint64 {
	if !e.blocked || state.Messages <= blockedSearch {
		return max(state.First, 1) - 1
	}
	after := state.Last - blockedSearch
	e.out.Notes = append(e.out.Notes, fmt.Sprintf("stream %s was searched only from sequence %d on", e.out.Stream, after+1))
	return after
}

// isUnpublished reports whether r, which may be nil, waits to be published for the first time.
func isUnpublished(r *parking.Row) bool { return r != nil && r.State.Unresolved() && r.Run == "" }

// blocksAggregate reports whether r is an unpublished row of the same aggregate.
func (e *explaining) blocksAggregate(r *parking.Row) bool {
	key := event.AggregateKey(nil, e.out.Table, e.event.AggregateType, e.event.AggregateID)
	return isUnpublished(r) && r.Aggregate == parking.AggregateOf(key)
}

// match reports whether m is the row's own message, or a redelivery of it. If the row is not in its table, only its id is known, which other
// rows may have had too. A message whose id the user has named is a copy, also that for the place that a feature has left.
func (e *explaining) match(m *publish.Message) (isCopy, isRedelivery bool) {
	if e.msgID != "" && m.MsgID() == e.msgID {
		return true, false
	}
	id, ok := missing.RowMessageID(m, e.Source.Config.Source.Name, e.out.Table)
	namesRow := ok && event.KeyID(id.Key) == e.out.ID && !e.isOtherKey(id.Key)
	isOfRow := namesRow && (e.event.Key == nil || e.as.IsOf(m, id.Key, &e.event))
	return isOfRow && id.Run == "", isOfRow && id.Run != ""
}

// isOtherKey reports whether a key differs from that in the message id of a row that is not in its table.
func (e *explaining) isOtherKey(key string) bool {
	return e.key != "" && !e.out.InTable && key != e.key
}

// findParked looks for the row in the bucket of parked rows. It sets e.out.Parked, which may be nil, and e.blocked, which shortens the search of
// the stream. An unreadable bucket or an ambiguous id is a note, and no error.
func (e *explaining) findParked(ctx context.Context) error {
	rows, err := parking.List(ctx, e.conn, e.Source.Config.Source.Name)
	if err != nil {
		e.out.Notes = append(e.out.Notes, "cannot read the parked rows: "+err.Error())
		return nil //nolint:nilerr // the note says so
	}
	// With polling, the rows behind a parked one wait in their table.
	waitsInTable := e.Source.Polls() && e.pending && slices.ContainsFunc(rows, e.blocksAggregate)
	undated := string(event.AppendKey(nil, e.event.ID, event.Undated)) // if it was parked without its created_at
	rows = slices.DeleteFunc(rows, func(r *parking.Row) bool {
		if r.State == parking.Released {
			return true
		}
		hasOtherKey := e.event.Key != nil && !e.as.MayHaveHad(string(e.event.Key), r.Key)
		parkedUndated := r.Key == undated && r.State.Unresolved()
		return hasOtherKey && !parkedUndated
	})
	rows = slices.DeleteFunc(rows, func(r *parking.Row) bool { return e.isOtherKey(r.Key) })
	e.out.Parked, err = parking.Find(rows, e.out.Table+":"+e.out.ID)
	markedSince := e.Source.Polls() && e.marked // a restored bucket may still list such a row
	e.blocked = waitsInTable || (isUnpublished(e.out.Parked) && !markedSince)
	if errors.Is(err, parking.ErrAmbiguous) {
		e.out.Notes = append(e.out.Notes, err.Error())
		return nil
	}
	return err
}

// conclude sets the state of a row that is neither in the stream nor among the parked rows. confirmed means that the slot is confirmed past the
// row's commit. srv may be nil only if the row is not in its table, as in the calls of concludePolled and explainKey. So that case must stay the
// first.
func (e *explaining) conclude(srv *slot.Server, confirmed bool) {
	begins := ""
	if e.state.First > 1 {
		begins = fmt.Sprintf("; stream %s begins at sequence %d, stored at %s", e.out.Stream, e.state.First, e.state.FirstAt.UTC().Format(time.RFC3339))
	}
	switch {
	case !e.out.InTable:
		e.out.State, e.out.Detail = StateNowhere, "the id is neither in "+e.out.Table+", nor in stream "+e.out.Stream+", nor among the parked rows"
	case !e.pending && srv.Slot == nil:
		e.out.State, e.out.Detail = StateExcluded, "it is not pending (outboxes[].published), so the first start leaves it out"
	case !e.pending && confirmed:
		e.out.State = StateGone
		e.out.Detail = "it is not pending (outboxes[].published), and stream " + e.out.Stream + " does not have it: the first start left it out, " +
			"or it was published and removed since (max_age, a limit, a purge)" + begins
	case !e.pending:
		e.out.State = StateUnknown
		e.out.Detail = "it is not pending (outboxes[].published): the first start left it out, or it is newer and not published yet: " + notConfirmed(srv)
	case confirmed:
		e.out.State = StateGone
		e.out.Detail = "the slot is confirmed past it, but stream " + e.out.Stream + " does not have it: it was published and removed since (max_age, a limit, a purge), " +
			"or it was skipped: at the first start (slot.snapshot: skip, or it was not pending then), or with --dismiss" + begins
	case begins != "" && !e.event.CreatedAt.IsZero() && e.event.CreatedAt.Before(e.state.FirstAt):
		e.out.State = StateUnknown
		e.out.Detail = "it is older than the stream's first message: it was removed from the stream, or is not published yet: " + notConfirmed(srv) + begins
	default:
		e.out.State, e.out.Detail = StateWaiting, "it is not published yet: "+notConfirmed(srv)
	}
}

// notConfirmed returns why a row is not published yet.
func notConfirmed(srv *slot.Server) string {
	switch {
	case srv.Slot == nil:
		return "the slot does not exist: no bridge has started yet, or the slot was dropped and tidegate recover has to restore it"
	case srv.Slot.Lost():
		return "the slot is lost; tidegate recover shows how to restore it"
	case srv.Slot.ActivePID == 0:
		return "no bridge is running"
	default:
		return "the bridge has not come that far; tidegate status shows what it is waiting for"
	}
}
