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
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

// receiver turns messages of the replication stream into rows and milestones. It runs on the goroutine of the replication connection,
// so it only copies data and never waits: otherwise a slow NATS server would keep the connection from sending its status updates.
// The one exception is checkRollback.
type receiver struct {
	// Where the stream is.

	// begin is the Begin message of the open transaction.
	begin decoder.Begin
	// lastCommit is the end of the last transaction, which has its milestone.
	lastCommit decoder.LSN
	// at is the outbox position of the next insert.
	at event.Position
	// timeline returns the timeline on which an LSN was written.
	timeline func(decoder.LSN) uint32
	// renumbered holds the commits whose rows are counted from renumberedIndex. It is usually nil.
	renumbered *changes.Range

	// What earlier sessions have stored.

	// storedUpTo is the checkpoint's Position. Rows up to it are stored or parked.
	storedUpTo event.Position
	// storedBefore is a time before which all of those rows were committed.
	storedBefore time.Time
	// rolledBack is set once a younger transaction has had such a position: see checkRollback.
	rolledBack atomic.Bool
	// recordSkipped opens a gap for the rows that are skipped because of that.
	recordSkipped func(since time.Time) error

	// Which table is which: see binding.go.

	// outboxes holds the outboxes by their configured names.
	outboxes map[string]*source.Outbox
	// oids holds them by the OIDs of their tables when the session began. A renamed table keeps its OID.
	oids map[uint32]*source.Outbox
	// namedAt is an LSN at which the tables of oids had their configured names.
	namedAt decoder.LSN
	// columns holds the columns that each outbox had then, if they fit its mapping.
	columns map[*source.Outbox][]event.Column
	// published says which publication had each table when the session began.
	published source.PublishedTables
	// bindings holds the last result of bind for each OID.
	bindings map[uint32]*tableBinding

	// Geometries that are taken from the WAL.

	geometry      inflight.TxGeometry
	featureTables []*features.Table
	// directChanges counts the changes that no event announces, by the name of the features table.
	directChanges map[string]*features.DirectChanges

	// Published tables: see tableinput.go.

	// tables holds the state of each table, by OID.
	tables map[uint32]*tableInput
	// described holds the last two Relation messages since a change.
	described [2]*decoder.Relation
	// attachChecks takes the partitions that may have been detached. It is nil if the walsender notices that itself.
	attachChecks chan attachCheck
	// copier is nil if the session has no tables to copy.
	copier Copier

	// Where rows go.

	pool *inflight.Pool
	// pending holds the items that Flush passes on, when the connection has processed all that it had read.
	pending []inflight.Item
	// out is the queue to the transformer.
	out *inflight.Queue

	// When reading pauses: see Full.

	// started is true while rows may be taken.
	started atomic.Bool
	// awaitsAttachCheck is true until the check is answered.
	awaitsAttachCheck atomic.Bool
	// saturated is true while enough rows are ready to send. Reading more would only fill memory.
	saturated atomic.Bool
	budget    *inflight.Budget
	// routed is the queue from the transformer to the loop. The receiver only looks at its length.
	routed *inflight.Queue

	// What is reported.

	metrics *metrics.Metrics
	log     *slog.Logger
	// warned holds the tables and kinds of change that are not published, so that each is logged once.
	warned map[string]bool
	// contestPrefix is the prefix of the logical message of another source that has tried to take the slot.
	contestPrefix string
	// contested reports such an attempt.
	contested func(by string, at time.Time)
}

// Handle processes one message of the replication stream. An error ends the session. Rows collect in r.pending until Flush.
func (r *receiver) Handle(m *decoder.Message, _ decoder.LSN) error {
	switch m.Kind {
	case decoder.KindBegin:
		r.begin = m.Begin
		r.at = event.Position{Timeline: r.timeline(m.Begin.FinalLSN), Commit: m.Begin.FinalLSN}
		if err := r.checkRollback(); err != nil {
			return err
		}
		if r.renumbered != nil && r.renumbered.Has(r.at.Commit) {
			r.at.Index = renumberedIndex
		}
	case decoder.KindInsert:
		return r.insert(m)
	case decoder.KindCommit:
		r.commit(m.Commit.EndLSN)
	case decoder.KindUpdate, decoder.KindDelete:
		published := r.tableChanged(m.Relation, m, nil)
		b := r.bind(m.Relation)
		if b.features != nil {
			r.featureChanged(b, m)
		} else if !published && b.role != rolePublishedTable {
			r.ignore(m)
		}
	case decoder.KindTruncate:
		r.truncate(m)
	case decoder.KindLogical:
		r.metrics.Heartbeat.Received(m.Logical.Prefix, m.Logical.Content, time.Now())
		if string(m.Logical.Prefix) == r.contestPrefix {
			r.contested(fmt.Sprintf("source %.64q, which has the same slot.name,", m.Logical.Content), r.begin.CommitTime)
		}
	case decoder.KindRelation: // each row refers to its relation
		r.described = [2]*decoder.Relation{r.described[1], m.Relation}
		r.requestAttachCheck()
	case decoder.KindOrigin, decoder.KindType:
	}
	return nil
}

// commit ends the open transaction and adds its milestone.
func (r *receiver) commit(end decoder.LSN) {
	r.pending = r.geometry.End(r.pending)
	for _, d := range r.directChanges {
		d.End(r.metrics.DirectChanges)
	}
	r.pending = inflight.AppendMilestone(r.pending, end, end)
	r.lastCommit = end
	r.reached(end)
}

// Oversize handles a row larger than publish.max_row, of which only the beginning was read. If it belongs to an outbox, it
// becomes a row that cannot be published. It is skipped if the checkpoint covers it, or if the columns that were read show that the filter
// excludes it. An update is no event, and takes no position. Changes of published tables go to HandlePart instead.
func (r *receiver) Oversize(e *slot.TooLargeError) error {
	b := r.bind(e.Relation)
	if b.features != nil {
		r.oversizedFeatureChange(b, e)
	}
	if e.Update {
		return nil
	}
	at, isEvent, err := r.position(b)
	if err != nil || !isEvent || at.Compare(r.storedUpTo) <= 0 {
		return err
	}
	rec := r.record(b, at, partOf(e))
	for i := len(e.Prefix); i < len(e.Relation.Columns); i++ {
		rec.Values[i].Kind = decoder.ValueUnchanged // unknown: NULL would get a default, or be filtered
	}
	if r.filters(b, rec.Values) {
		return nil
	}
	rec.Unreadable = e
	if b.drift != nil {
		rec.Unreadable = fmt.Errorf("%w; %w", b.drift, e)
	}
	r.add(r.pool.Row(rec))
	return nil
}

// partOf returns the columns of an oversized row that were read, and NULL for the others.
func partOf(e *slot.TooLargeError) decoder.Tuple {
	all := make(decoder.Tuple, len(e.Relation.Columns))
	for i := copy(all, e.Prefix); i < len(all); i++ {
		all[i].Kind = decoder.ValueNull
	}
	return all
}

// Idle adds a milestone at the end of the server's WAL. It is called while no transaction is open in the stream.
func (r *receiver) Idle(walEnd decoder.LSN) {
	if walEnd > r.lastCommit { // a walsender that keeps up repeats the end of each commit, which need not wake transformer and loop again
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

// Full is the back-pressure: reading pauses until the session opens the gate, until messages are sent, until memory is free, or until
// transformer and loop take the rows that wait for them. Rows that wait for their look-up must not fill the budget: the transformer could
// then look nothing up until all earlier rows are stored.
func (r *receiver) Full() bool {
	toldToPause := !r.started.Load() || r.awaitsAttachCheck.Load() || r.saturated.Load()
	if toldToPause {
		return true
	}
	return r.budget.Full() || r.out.Long() || r.routed.Long()
}

// featureChanged processes a change in a features table whose geometries are taken from the WAL.
func (r *receiver) featureChanged(b *tableBinding, m *decoder.Message) {
	features.FillUnchanged(m)
	for _, p := range b.features {
		r.pending = r.geometry.Change(r.pending, p, m)
	}
	b.direct.Add(b.features[0], m)
}

// oversizedFeatureChange processes a change in such a table that was too large to be read. It may concern any feature. So
// geometries that the transaction has written before are not used any more, and rows that wait for one are looked up.
func (r *receiver) oversizedFeatureChange(b *tableBinding, e *slot.TooLargeError) {
	r.pending = r.geometry.Missed(r.pending)
	m := decoder.Message{Kind: decoder.KindInsert, New: partOf(e)}
	if e.Update {
		m.Kind = decoder.KindUpdate
	}
	b.direct.Add(b.features[0], &m)
}

// position returns the outbox position of an insert. Inserts into every table of the outboxes' publication have one, but only
// those into an outbox are events. It advances r.at, so it must be called exactly once for an insert, even one that is then skipped or
// filtered.
func (r *receiver) position(b *tableBinding) (at event.Position, isEvent bool, err error) {
	switch b.role {
	case roleCounted:
	case roleFeaturesOnly:
		return at, false, nil
	case rolePublishedTable:
		if !r.readsTables() { // another session may get this transaction without the insert
			return at, false, nil
		}
	case roleUnknown:
		if r.begin.FinalLSN > r.published.UpTo { // the table may have been added to either publication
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

// insert makes a row of an insert into an outbox, unless the filter excludes it or the checkpoint covers it. Rows that were stored
// after the checkpoint are skipped later, by Preparer.SkipStored.
func (r *receiver) insert(m *decoder.Message) error {
	b := r.bind(m.Relation)
	if b.features != nil {
		r.featureChanged(b, m)
	}
	if r.tableChanged(m.Relation, m, nil) {
		return nil
	}
	at, isEvent, err := r.position(b)
	if err != nil || !isEvent {
		return err
	}
	if r.filters(b, m.New) {
		return nil
	}
	stored := at.Compare(r.storedUpTo) <= 0
	if stored {
		r.metrics.Skipped.Inc()
		// Within a transaction, the geometry of a stored event is the previous one for the feature's next event. TxGeometry drops
		// the row after it has noted that.
		if b.outbox.FeatureTable == nil || at.Commit != r.storedUpTo.Commit {
			return nil
		}
	}
	row := r.pool.Row(r.record(b, at, m.New))
	row.Pub.Done = stored
	r.add(row)
	return nil
}

// filters reports whether outboxes[].only excludes an insert, and counts it. The insert must have its position already, so that a change
// of the filter does not renumber a transaction that is sent again.
func (r *receiver) filters(b *tableBinding, values decoder.Tuple) bool {
	if b.binding.Selects(b.complete(values)) {
		return false
	}
	r.metrics.Filtered.Inc()
	return true
}

// record returns the record of an insert in the open transaction.
func (r *receiver) record(b *tableBinding, at event.Position, values decoder.Tuple) inflight.Record {
	return inflight.Record{
		Outbox: b.outbox, Binding: b.binding, Values: b.complete(values), Unreadable: b.drift,
		Origin: inflight.Origin{Position: at, CommittedAt: r.begin.CommitTime, XID: r.begin.XID},
	}
}

// add appends a row. One read can bring thousands, so they are passed on in parts: Full sees only what was passed on.
func (r *receiver) add(row *inflight.Row) {
	const part = 256
	r.pending = r.geometry.Add(r.pending, row)
	if len(r.pending) >= part {
		r.Flush()
	}
}

// ignore logs a change that is not published, once for each table and kind. Only inserts into an outbox are events.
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
