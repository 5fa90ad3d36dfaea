package explain

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/slot"
)

// progress is how far the slot was after the tables were read. It is zero with polling.
type progress struct {
	server *slot.Server
	// confirmed is set if the slot is confirmed past every row that was read.
	confirmed bool
}

func (t *tracing) readProgress(ctx context.Context) (p progress, err error) {
	if t.src.Polls() {
		return p, nil
	}
	behind, err := outboxsql.InsertLSN(ctx, t.sql)
	if err != nil {
		return p, err
	}
	if p.server, err = slot.Inspect(ctx, t.sql, t.src.Slot); err != nil {
		return p, err
	}
	p.confirmed = p.server.Slot != nil && p.server.Slot.Confirmed >= behind
	return p, nil
}

// running reports whether a bridge reads the slot. It must not be called with polling, where server is nil.
func (p progress) running() bool { return p.server.Slot != nil && p.server.Slot.ActivePID != 0 }

// judgedRows is how many rows without a message are compared with the records, which takes several requests each.
const judgedRows = 20

// conclude sets the state of each event. A row counts as gone only if the whole stream was searched. The last events come first, so that
// judgedRows is spent on them. An event without a row has a message or is parked, so e.row is never nil where it is used.
func (t *tracing) conclude(ctx context.Context, found *outboxEvents, p *pass, at progress) error {
	judged := 0
	for _, e := range slices.Backward(found.events) {
		if e.concludeFromFinds() {
			continue
		}
		x := e.row
		x.state = p.state
		switch {
		case t.src.Polls() && x.pending:
			e.State, e.Detail = StateWaiting, pendingDetail
		case !p.whole:
			e.State, e.Detail = StateNotSearched, "the searched part of stream "+e.Stream+" has no message of it"
			if !t.src.Polls() && !at.confirmed && !at.running() {
				e.Detail += "; " + notConfirmed(at.server)
			}
		case judged == judgedRows:
			e.State, e.Detail = StateUnknown, "stream "+e.Stream+" does not have it"
		default:
			judged++
			if err := x.concludeUnstored(ctx, at); err != nil {
				return err
			}
		}
		if t.src.Polls() {
			x.noteDue()
		}
	}
	return nil
}

// concludeUnstored sets the state of a row that the whole stream lacks. Unlike locate, it does not wait for the bridge.
func (e *explaining) concludeUnstored(ctx context.Context, at progress) error {
	if e.excluded {
		e.concludeExcluded()
		return nil
	}
	known, err := e.findDoneBefore(ctx)
	if err != nil || known {
		return err
	}
	if e.Source.Polls() {
		return e.concludePolled(ctx)
	}
	e.conclude(at.server, at.confirmed)
	if e.out.State == StateWaiting && at.running() && e.state.First > 1 {
		e.out.State, e.out.Detail = StateUnknown, "it is not published yet, or was removed from stream "+e.out.Stream
	}
	return e.correctFromRecords(ctx)
}
