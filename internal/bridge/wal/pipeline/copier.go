package pipeline

import (
	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Copier publishes the existing rows of tables while their changes keep streaming. A session without tables has none. No method waits.
type Copier interface {
	// Changed is called by the receiver for each change of a table, before its row is passed on. It also queues a key that NeedsCopy.
	Changed(o *source.Outbox, xid uint32, c *changes.Change)
	// Reached is called by the receiver after each commit and keepalive. It appends the copied rows and markers that belong there.
	// They have no position, and are dispatched in order like rows from the slot.
	Reached(lsn decoder.LSN, pending []inflight.Item) []inflight.Item

	// Step is called by the loop after it has taken rows, and before a checkpoint can cover them. It starts the copies that are due.
	Step()
	// Discarded is called in the loop when a parked row of a table is discarded.
	Discarded(table string)
	// Request is called in the loop to start the copy that a command asks for. answer is called there too: with the reason for a
	// refusal, or with "" once a saved checkpoint has the run.
	Request(table string, run changes.Run, answer func(refused string))
}

// CopiedRows is the Owner of a Copier's rows. The loop calls Finished for each that is stored, parked or postponed.
type CopiedRows interface{ Finished(r *inflight.Row) }

// NoSuchTable is the refusal to copy a table that the bridge does not know.
const NoSuchTable = "the running bridge does not have it under tables; restart the bridge after a change of its configuration"

// UseCopier sets the Copier, if the session has tables to copy. It is called before Run.
func (s *Session) UseCopier(create func(*Session) Copier) {
	if len(s.source().Tables) > 0 && !s.o.ReplayOnly {
		s.receiver.copier = create(s)
		s.Discarded = s.receiver.copier.Discarded
	}
}

// RequestCopy calls Copier.Request.
func (s *Session) RequestCopy(table string, run changes.Run, answer func(refused string)) {
	if s.receiver.copier == nil {
		answer(NoSuchTable)
		return
	}
	s.receiver.copier.Request(table, run, answer)
}

// AppendCopied appends a row for Copier.Reached.
func (s *Session) AppendCopied(pending []inflight.Item, r *inflight.Row) []inflight.Item {
	s.budget.Grow(r)
	return append(pending, inflight.Item{Row: r})
}

// IsCrowded reports whether rows hold more than a quarter of their memory. Any goroutine may call it.
func (s *Session) IsCrowded() bool { return s.budget.Used() > s.budget.Limit/4 }

// RequestKeepalive leads to a call of Copier.Reached even if the server is idle. Any goroutine may call it.
func (s *Session) RequestKeepalive() { s.replication.RequestKeepalive() }

// AfterSave calls then in the loop, once the checkpoint in NATS has the SetTableState just before this call.
func (s *Session) AfterSave(then func()) { s.saves = append(s.saves, awaitedSave{s.ledgerEdits, then}) }

type awaitedSave struct {
	edits uint64
	then  func()
}

func (s *Session) notifySaved() {
	for len(s.saves) > 0 && s.saves[0].edits <= s.savedEdits {
		s.saves[0].then()
		s.saves = s.saves[1:]
	}
}

// reached adds the copied rows that belong at an LSN between transactions.
func (r *receiver) reached(lsn decoder.LSN) {
	if r.copier != nil {
		r.pending = r.copier.Reached(lsn, r.pending)
	}
}
