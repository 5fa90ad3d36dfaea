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
func (x *explaining) locate(ctx context.Context) error {
	x.as, _ = records.Of(x.Source, x.conn).CurrentIDs(ctx, x.sql, x.outbox) // findParked notes a bucket that cannot be read
	if x.Source.Polls() {
		defer x.noteDue()
		return x.locatePolled(ctx)
	}
	afterCommit, err := outboxsql.InsertLSN(ctx, x.sql)
	if err != nil {
		return err
	}
	for began := time.Now(); ; {
		srv, err := slot.Inspect(ctx, x.sql, x.Source.Slot) // read before the stream is searched, which then has every row that was confirmed
		if err != nil {
			return err
		}
		known, err := x.find(ctx)
		if err != nil || known {
			return err
		}
		confirmed := srv.Slot != nil && srv.Slot.Confirmed >= afterCommit
		bridgeRuns := srv.Slot != nil && srv.Slot.ActivePID != 0
		mayStillArrive := x.out.InTable && !confirmed && bridgeRuns
		if !mayStillArrive || time.Since(began) >= confirmTimeout {
			x.conclude(srv, confirmed)
			return x.correctFromRecords(ctx)
		}
		if err := retry.Sleep(ctx, confirmInterval); err != nil {
			return err
		}
	}
}

// locatePolled determines where a row of a polling source is. It does not wait, because the table shows whether the row is published.
func (x *explaining) locatePolled(ctx context.Context) error {
	known, err := x.find(ctx)
	if err != nil || known {
		return err
	}
	return x.concludePolled(ctx)
}

const pendingDetail = "it is not published yet: it waits for a running bridge (tidegate status), or behind a parked row of its aggregate (tidegate parked list)"

// concludePolled sets the state of a polled row that is neither in the stream nor parked, from its mark.
func (x *explaining) concludePolled(ctx context.Context) error {
	switch {
	case !x.out.InTable:
		x.conclude(nil, false)
	case x.marked:
		x.out.State = StateGone
		x.out.Detail = "it is marked as published, but stream " + x.out.Stream + " does not have it: it was removed since (max_age, a limit, a purge), or marked by hand or by another relay"
		return x.correctFromRecords(ctx)
	case !x.pending:
		x.out.State, x.out.Detail = StateExcluded, "its mark is neither pending nor done (outboxes[].published), so polling leaves it out"
	default:
		x.out.State, x.out.Detail = StateWaiting, pendingDetail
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
func (x *explaining) find(ctx context.Context) (known bool, err error) {
	x.out.Notes = nil
	if err := x.findParked(ctx); err != nil {
		return false, err
	}
	if err := x.findCopies(ctx); err != nil {
		return false, err
	}
	if x.out.concludeFromFinds() {
		return true, nil
	}
	if x.excluded {
		x.concludeExcluded()
		return true, nil
	}
	return x.findDoneBefore(ctx)
}

// concludeFromFinds sets the state of a row that has a message or is parked, and reports whether it has done so.
func (x *Explanation) concludeFromFinds() bool {
	switch {
	case len(x.Copies) > 0:
		first := x.Copies[0]
		x.MsgID = first.MsgID()
		x.State = StatePublished
		x.Detail = fmt.Sprintf("stream %s has it at sequence %d, stored at %s", first.Stream, first.Seq, first.At.UTC().Format(time.RFC3339))
	case x.Parked != nil:
		x.State = string(x.Parked.State)
		x.Detail = parking.Readable(x.Parked.Reason)
		if x.Parked.State == parking.Waiting {
			x.Detail = "it waits behind a parked row of its aggregate"
		}
	default:
		return false
	}
	return true
}

func (x *explaining) concludeExcluded() {
	x.out.State, x.out.Detail = StateExcluded, "outboxes[].only excludes the row as it is now, and stream "+x.out.Stream+" does not have it"
}

// findCopies searches the row's present subject, and then the whole stream: the feature may have moved, the template may have changed,
// or the server may map subjects. Repeated searches only read what was stored since the last one. Redeliveries count if the
// stream has no other message of the row.
func (x *explaining) findCopies(ctx context.Context) error {
	subjects := []string{">"}
	if x.out.Message != nil && !x.blocked {
		subjects = append([]string{x.out.Message.Subject}, subjects...)
	}
	for _, subject := range subjects {
		err := x.search(ctx, subject)
		if lost := (*publish.LostError)(nil); errors.As(err, &lost) {
			x.out.Notes = append(x.out.Notes, "there is no stream "+x.out.Stream)
			return nil
		}
		if err != nil || len(x.out.Copies) > 0 {
			return errorpolicy.FromNATS(err)
		}
		x.seen[subject] = x.state.Last
	}
	x.out.Copies = x.redelivered
	return nil
}

// search looks for the row's messages under a subject, which may have wildcards.
// It replaces x.out.Copies, x.redelivered and x.state, and skips the sequences up to x.seen[subject].
// A missing stream is a *publish.LostError.
func (x *explaining) search(ctx context.Context, subject string) error {
	x.out.Copies, x.state = nil, publish.State{}
	x.redelivered = nil
	stream, err := x.conn.OpenStream(ctx, x.out.Stream, []string{subject})
	if err != nil {
		return err
	}
	stream.ReadOnly([]string{subject})
	if x.state, err = stream.Info(ctx); err != nil {
		return err
	}
	after := x.seen[subject]
	if after > x.state.Last { // the stream was deleted and created again
		after = 0
	}
	for m, err := range stream.Read(ctx, max(after, x.searchAfter(x.state)), x.state.Last) {
		if err != nil {
			return err
		}
		switch isCopy, isRedelivery := x.match(m); {
		case isCopy:
			x.out.Copies = append(x.out.Copies, m)
		case isRedelivery:
			x.redelivered = append(x.redelivered, m)
		}
	}
	return nil
}

// blockedSearch is how many of a stream's last messages are searched for a blocked row, which may just have been released.
const blockedSearch = 500

// searchAfter returns the stream sequence after which a search begins. It adds a note if that leaves messages out.
func (x *explaining) searchAfter(state publish.State) uint64 {
	if !x.blocked || state.Messages <= blockedSearch {
		return max(state.First, 1) - 1
	}
	after := state.Last - blockedSearch
	x.out.Notes = append(x.out.Notes, fmt.Sprintf("stream %s was searched only from sequence %d on", x.out.Stream, after+1))
	return after
}

// isUnpublished reports whether r, which may be nil, waits to be published for the first time.
func isUnpublished(r *parking.Row) bool { return r != nil && r.State.Unresolved() && r.Run == "" }

// blocksAggregate reports whether r is an unpublished row of the same aggregate.
func (x *explaining) blocksAggregate(r *parking.Row) bool {
	key := event.AggregateKey(nil, x.out.Table, x.event.AggregateType, x.event.AggregateID)
	return isUnpublished(r) && r.Aggregate == parking.AggregateOf(key)
}

// match reports whether m is the row's own message, or a redelivery of it. If the row is not in its table, only its id is known, which other
// rows may have had too. A message whose id the user has named is a copy, also that for the place that a feature has left.
func (x *explaining) match(m *publish.Message) (isCopy, isRedelivery bool) {
	if x.msgID != "" && m.MsgID() == x.msgID {
		return true, false
	}
	id, ok := missing.RowMessageID(m, x.Source.Config.Source.Name, x.out.Table)
	namesRow := ok && event.KeyID(id.Key) == x.out.ID && !x.isOtherKey(id.Key)
	isOfRow := namesRow && (x.event.Key == nil || x.as.IsOf(m, id.Key, &x.event))
	return isOfRow && id.Run == "", isOfRow && id.Run != ""
}

// isOtherKey reports whether a key differs from that in the message id of a row that is not in its table.
func (x *explaining) isOtherKey(key string) bool {
	return x.key != "" && !x.out.InTable && key != x.key
}

// findParked looks for the row in the bucket of parked rows. It sets x.out.Parked, which may be nil, and x.blocked, which shortens the search of
// the stream. An unreadable bucket or an ambiguous id is a note, and no error.
func (x *explaining) findParked(ctx context.Context) error {
	rows, err := parking.List(ctx, x.conn, x.Source.Config.Source.Name)
	if err != nil {
		x.out.Notes = append(x.out.Notes, "cannot read the parked rows: "+err.Error())
		return nil //nolint:nilerr // the note says so
	}
	// With polling, the rows behind a parked one wait in their table.
	waitsInTable := x.Source.Polls() && x.pending && slices.ContainsFunc(rows, x.blocksAggregate)
	undated := string(event.AppendKey(nil, x.event.ID, event.Undated)) // if it was parked without its created_at
	rows = slices.DeleteFunc(rows, func(r *parking.Row) bool {
		if r.State == parking.Released {
			return true
		}
		hasOtherKey := x.event.Key != nil && !x.as.MayHaveHad(string(x.event.Key), r.Key)
		parkedUndated := r.Key == undated && r.State.Unresolved()
		return hasOtherKey && !parkedUndated
	})
	rows = slices.DeleteFunc(rows, func(r *parking.Row) bool { return x.isOtherKey(r.Key) })
	x.out.Parked, err = parking.Find(rows, x.out.Table+":"+x.out.ID)
	markedSince := x.Source.Polls() && x.marked // a restored bucket may still list such a row
	x.blocked = waitsInTable || (isUnpublished(x.out.Parked) && !markedSince)
	if errors.Is(err, parking.ErrAmbiguous) {
		x.out.Notes = append(x.out.Notes, err.Error())
		return nil
	}
	return err
}

// conclude sets the state of a row that is neither in the stream nor among the parked rows. confirmed means that the slot is confirmed past the
// row's commit. srv may be nil only if the row is not in its table, as in the calls of concludePolled and explainKey. So that case must stay the
// first.
func (x *explaining) conclude(srv *slot.Server, confirmed bool) {
	begins := ""
	if x.state.First > 1 {
		begins = fmt.Sprintf("; stream %s begins at sequence %d, stored at %s", x.out.Stream, x.state.First, x.state.FirstAt.UTC().Format(time.RFC3339))
	}
	switch {
	case !x.out.InTable:
		x.out.State, x.out.Detail = StateNowhere, "the id is neither in "+x.out.Table+", nor in stream "+x.out.Stream+", nor among the parked rows"
	case !x.pending && srv.Slot == nil:
		x.out.State, x.out.Detail = StateExcluded, "it is not pending (outboxes[].published), so the first start leaves it out"
	case !x.pending && confirmed:
		x.out.State = StateGone
		x.out.Detail = "it is not pending (outboxes[].published), and stream " + x.out.Stream + " does not have it: the first start left it out, " +
			"or it was published and removed since (max_age, a limit, a purge)" + begins
	case !x.pending:
		x.out.State = StateUnknown
		x.out.Detail = "it is not pending (outboxes[].published): the first start left it out, or it is newer and not published yet: " + notConfirmed(srv)
	case confirmed:
		x.out.State = StateGone
		x.out.Detail = "the slot is confirmed past it, but stream " + x.out.Stream + " does not have it: it was published and removed since (max_age, a limit, a purge), " +
			"or it was skipped: at the first start (slot.snapshot: skip, or it was not pending then), or with --dismiss" + begins
	case begins != "" && !x.event.CreatedAt.IsZero() && x.event.CreatedAt.Before(x.state.FirstAt):
		x.out.State = StateUnknown
		x.out.Detail = "it is older than the stream's first message: it was removed from the stream, or is not published yet: " + notConfirmed(srv) + begins
	default:
		x.out.State, x.out.Detail = StateWaiting, "it is not published yet: "+notConfirmed(srv)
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
