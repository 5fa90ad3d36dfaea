package pipeline

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/merge"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

// receiver turns messages of the replication stream into rows and milestones. A milestone is an LSN that may be
// confirmed to PostgreSQL once all rows before it are stored or parked. For example, a transaction with two outbox
// inserts yields two rows, and then a milestone at the end of its commit record.
//
// The receiver runs on the goroutine of the replication connection, so it only copies data and never waits. Otherwise a
// slow NATS server would keep the connection from sending its status updates. Only rolledBack and stale may wait.
type receiver struct {
	// How far the replication stream has been read.

	// begin is the Begin message of the open transaction.
	begin decoder.Begin
	// lastCommit is the LSN at which the last commit record ended. A milestone for that LSN has been added already.
	lastCommit decoder.LSN
	// at is the outbox position that the next insert gets: the timeline and commit LSN of its transaction, and the
	// index of the insert within that transaction.
	at event.Position
	// timeline returns the timeline on which an LSN was written.
	timeline func(decoder.LSN) uint32
	// renumbered is a range of commit LSNs, and usually nil. The slot sends these transactions again, but without their
	// changes of published tables, so their rows cannot get the same indexes as before. They are numbered from
	// renumberedIndex instead of 0, or the checkpoint might seem to cover them.
	renumbered *changes.Range
	// until is the commit LSN from which transactions are left to the next session, or 0. ended is set at the first of them.
	until decoder.LSN
	ended atomic.Bool

	// What earlier sessions have stored.

	// storedUpTo is the checkpoint's Position. Every row up to and including this position is stored or parked.
	storedUpTo event.Position
	// storedBefore is a time before which all rows up to storedUpTo were committed.
	storedBefore time.Time
	// latestCommit is the latest commit time of the transactions that have passed checkRollback, in microseconds since 1970.
	latestCommit atomic.Int64
	// reachedStored is set once a transaction at or after storedUpTo has passed checkRollback.
	reachedStored atomic.Bool
	// rolledBack returns the error that ends the session because PostgreSQL was restored. since is the commit time of the
	// first transaction that would be skipped.
	rolledBack func(since time.Time) error

	// Which table is which: see binding.go.

	// outboxes holds the outboxes by their configured names.
	outboxes map[string]*source.Outbox
	// oids holds the outboxes by the OIDs that their tables had when the session began. A renamed table keeps its OID,
	// so its rows are still recognized.
	oids map[uint32]*source.Outbox
	// removed holds stand-ins for dropped outboxes that are no longer configured, by the OIDs that they had.
	removed map[uint32]*source.Outbox
	// namedAt is an LSN at which the tables in oids are known to have had their configured names.
	namedAt decoder.LSN
	// columns holds the columns that each outbox had at namedAt. An outbox whose columns did not fit its configured
	// mapping has no entry.
	columns map[*source.Outbox][]event.Column
	// published says in which publication each table was when the session began.
	published source.PublishedTables
	// bindings caches the result of bind, which says how to read a table's rows, by the table's OID.
	bindings map[uint32]*tableBinding
	// parts follows the partitions of outboxes: see detachedoutbox.go.
	parts outboxParts

	// Geometries that are taken from the WAL.

	geometry      inflight.TxGeometry
	featureTables []*features.Table
	// directChanges counts, for each features table by name, the changes whose transaction has written no outbox row
	// about that table. Consumers get no event for such a change.
	directChanges map[string]*features.DirectChanges

	// Published tables: see tableinput.go.

	// tables holds the state of each table, by OID.
	tables map[uint32]*tableInput
	// described holds the last two Relation messages since the last change. PostgreSQL describes a partitioned table
	// and then its partition, so this pair shows to which partition the next change belongs.
	described [2]*decoder.Relation
	// attachChecks carries requests to check whether a partition is still attached to its published table. It is nil if
	// no check is needed, because the walsender itself notices a detached partition.
	attachChecks chan attachCheck
	// copier publishes the existing rows of published tables. It is nil if the session has no tables to copy.
	copier Copier

	// Where rows go.

	// window holds the latest outbox rows of the open transaction, which may still update them: see updates.go.
	window merge.Window[insertion]
	// stale reports a row that was updated after it had left the window.
	stale func(merge.Stale) error
	pool  *inflight.Pool
	// pending collects rows and milestones. Flush passes them to out when the connection has processed all bytes that
	// it has read.
	pending []inflight.Item
	// out is the queue to the transformer.
	out *inflight.Queue

	// When reading pauses: see Full.

	// started is true while the session lets the receiver take rows. It is false during an initial copy, for example.
	started atomic.Bool
	// awaitsAttachCheck is true from a request on attachChecks until that request is answered.
	awaitsAttachCheck atomic.Bool
	// awaitsPartsCheck is the same for parts.checks.
	awaitsPartsCheck atomic.Bool
	// saturated is true while enough rows are ready to send. Reading more would only fill memory.
	saturated atomic.Bool
	budget    *inflight.Budget
	// routed is the queue from the transformer to the loop. The receiver only looks at its length.
	routed *inflight.Queue

	// What is reported.

	metrics *metrics.Metrics
	log     *slog.Logger
	// warned records which warnings about unpublished tables and changes were logged, so that each is logged only once.
	warned map[string]bool
	// contestPrefix identifies a logical message in the WAL. A bridge of another source, which is configured with the
	// same slot name, writes that message when it is refused the slot.
	contestPrefix string
	// contested reports that another source has tried to take this slot.
	contested func(by string, at time.Time)
}

// Handle processes one message of the replication stream. An error ends the session. Rows collect in r.pending until
// Flush.
func (r *receiver) Handle(m *decoder.Message, _ decoder.LSN) error {
	if m.Kind == decoder.KindBegin && r.until != 0 && m.Begin.FinalLSN >= r.until {
		r.Idle(r.until)
		r.ended.Store(true)
	}
	if r.ended.Load() {
		return nil
	}

	switch m.Kind {
	case decoder.KindBegin:
		r.begin = m.Begin
		r.at = event.Position{Timeline: r.timeline(m.Begin.FinalLSN), Commit: m.Begin.FinalLSN}
		if err := r.checkRollback(); err != nil {
			return err
		}
		r.checkDeferredParts()
		if r.renumbered != nil && r.renumbered.Has(r.at.Commit) {
			r.at.Index = renumberedIndex
		}
	case decoder.KindInsert:
		return r.insert(m)
	case decoder.KindCommit:
		return r.commit(m.Commit.EndLSN)
	case decoder.KindUpdate, decoder.KindDelete:
		r.changed(m)
	case decoder.KindTruncate:
		r.truncate(m)
	case decoder.KindLogical:
		r.metrics.Heartbeat.Received(m.Logical.Prefix, m.Logical.Content, time.Now())
		if string(m.Logical.Prefix) == r.contestPrefix {
			r.contested(fmt.Sprintf("source %.64q, which has the same slot.name,", m.Logical.Content), r.begin.CommitTime)
		}
	case decoder.KindRelation: // no need to keep it: each row points to its relation
		r.described = [2]*decoder.Relation{r.described[1], m.Relation}
		r.requestAttachCheck()
		r.noteOutboxPart()
	case decoder.KindOrigin, decoder.KindType:
	}
	return nil
}

// changed processes an update or a delete.
func (r *receiver) changed(m *decoder.Message) {
	published := r.tableChanged(m.Relation, m, nil)
	b := r.bind(m.Relation)
	if b.features != nil {
		r.featureChanged(b, m)
	}
	switch {
	case published:
	case b.outbox != nil && m.Kind == decoder.KindUpdate:
		r.update(b, m, nil)
	case b.features == nil && b.role != rolePublishedTable:
		r.ignore(m)
	}
}

// commit ends the open transaction, and adds a milestone at end, the LSN after its commit record.
func (r *receiver) commit(end decoder.LSN) error {
	for _, row := range r.window.Commit() {
		if err := r.stale(row); err != nil {
			return err
		}
	}
	r.pending = r.geometry.End(r.pending)
	for _, d := range r.directChanges {
		d.End(r.metrics.DirectChanges)
	}
	r.pending = inflight.AppendMilestone(r.pending, end, end)
	r.lastCommit = end
	r.reached(end)
	return nil
}

// Oversize handles a row that is larger than publish.max_row, of which only the first columns were read. Changes of published tables,
// and updates of outboxes, go to HandlePart instead.
func (r *receiver) Oversize(e *slot.TooLargeError) error {
	if r.ended.Load() {
		return nil
	}
	b := r.bind(e.Relation)
	if b.features != nil {
		r.oversizedFeatureChange(b, e)
	}
	if e.Update {
		return nil
	}
	at, isEvent, err := r.position(b)
	if isEvent {
		r.window.Insert(b.merged, e.Values(), e, insertion{binding: b, at: at})
	}
	return err
}

// partOf returns the columns of an oversized row that were read, and NULL for the others.
func partOf(e *slot.TooLargeError) decoder.Tuple {
	all := make(decoder.Tuple, len(e.Relation.Columns))
	for i := copy(all, e.Prefix); i < len(all); i++ {
		all[i].Kind = decoder.ValueNull
	}
	return all
}

// Idle adds a milestone at walEnd, up to which the server has read its WAL. So the slot advances even while no outbox
// is written. Idle is called only while no transaction is open in the stream.
func (r *receiver) Idle(walEnd decoder.LSN) {
	if r.ended.Load() {
		return
	}
	// A walsender that has caught up reports the end of each commit once more. That LSN has its milestone already, and
	// a second milestone would wake the transformer and the loop for nothing.
	if walEnd > r.lastCommit {
		r.pending = inflight.AppendMilestone(r.pending, walEnd, 0)
	}
	r.reached(walEnd)
}

// Flush passes on the rows and milestones that were added since the last Flush.
func (r *receiver) Flush() {
	r.out.Put(r.pending...)
	clear(r.pending)
	r.pending = r.pending[:0]
}

// Full reports whether reading from the slot must pause. This is the back-pressure. Reading pauses while:
//
//   - the session does not let the receiver take rows, or a check of a partition is unanswered;
//   - enough rows are ready to be sent;
//   - the rows in memory have used up their budget;
//   - the queue to the transformer, or the queue to the loop, is long.
//
// The queues have limits of their own so that rows which wait for a geometry look-up cannot use up the budget. The
// transformer would then have no memory for a look-up until all earlier rows are stored.
func (r *receiver) Full() bool {
	takesRows := r.started.Load() && !r.ended.Load()
	awaitsCheck := r.awaitsAttachCheck.Load() || r.awaitsPartsCheck.Load()
	if !takesRows || awaitsCheck || r.saturated.Load() {
		return true
	}
	return r.budget.Full() || r.out.Long() || r.routed.Long()
}

// featureChanged processes a change in a features table whose geometries are taken from the WAL.
func (r *receiver) featureChanged(b *tableBinding, m *decoder.Message) {
	features.FillUnchanged(m)
	r.followInOrder(b, m)
	b.direct.Add(b.features[0], m)
}

// oversizedFeatureChange processes a change in a features table that was too large to be read. It is unknown which
// feature has changed, so any geometry that the transaction has written so far may be outdated. Those geometries are
// dropped, and the rows that wait for a geometry from the WAL get theirs by SQL instead.
func (r *receiver) oversizedFeatureChange(b *tableBinding, e *slot.TooLargeError) {
	r.window.Evict()
	r.pending = r.geometry.Missed(r.pending)
	m := decoder.Message{Kind: decoder.KindInsert, New: partOf(e)}
	if e.Update {
		m.Kind = decoder.KindUpdate
	}
	b.direct.Add(b.features[0], &m)
}

// position returns the outbox position of an insert, and whether the insert is an event. Every insert into a table of
// the outboxes' publication uses up an index, but only an insert into a configured outbox is an event. For example, a
// transaction inserts into an outbox, into an unconfigured table of that publication, and into the outbox again. Its
// two events have the indexes 0 and 2.
//
// A row must get the same position each time the slot sends it. So position must be called exactly once for each
// insert, even if the insert is then skipped or filtered. Otherwise a change of the filter would shift the other rows.
func (r *receiver) position(b *tableBinding) (at event.Position, isEvent bool, err error) {
	switch b.role {
	case roleCounted:
	case roleFeaturesOnly:
		return at, false, nil
	case rolePublishedTable:
		// Another session may get this transaction without this insert, so the insert must not shift the indexes of the
		// others.
		if !r.readsTables() {
			return at, false, nil
		}
	case roleUnknown:
		// The table has joined a publication since the session began. Whether its inserts count depends on which
		// publication, so the session ends, and the next session reads the publications again.
		if r.begin.FinalLSN > r.published.UpTo {
			return at, false, errorpolicy.ErrPublicationGrew
		}
	}
	at = r.at
	r.at.Index++
	if b.announces != nil {
		b.announces.Announce()
	}
	return at, b.outbox != nil, nil
}

// insert processes an insert. One into an outbox waits in the window.
func (r *receiver) insert(m *decoder.Message) error {
	b := r.bind(m.Relation)
	if b.features != nil {
		r.featureChanged(b, m)
	}
	if r.tableChanged(m.Relation, m, nil) {
		return nil
	}
	at, isEvent, err := r.position(b)
	if isEvent {
		r.window.Insert(b.merged, m.New, nil, insertion{binding: b, at: at})
	}
	return err
}

// add appends a row to r.pending, and flushes once 256 items have collected. One read from the socket can bring
// thousands of rows, and Full sees only the flushed rows, so it would otherwise pause too late.
func (r *receiver) add(row *inflight.Row) {
	const part = 256
	r.pending = r.geometry.Add(r.pending, row)
	if len(r.pending) >= part {
		r.Flush()
	}
}

// ignore logs a change that is not published, once for each table and kind. Only inserts into an outbox are events, with their updates.
func (r *receiver) ignore(m *decoder.Message) {
	name := "(several)"
	if m.Relation != nil {
		name = m.Relation.Namespace + "." + m.Relation.Name
	}
	key := name + "/" + string(rune(m.Kind))
	if !r.warned[key] {
		r.warned[key] = true
		r.log.Warn("publication sends changes that are not inserts; they are not published", "table", name, "message", string(rune(m.Kind)))
	}
}
