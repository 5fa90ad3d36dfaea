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

// Handle processes one message of the replication stream. An error ends the session. Rows collect in s.pending until Flush.
func (s *receiver) Handle(m *decoder.Message, _ decoder.LSN) error {
	switch m.Kind {
	case decoder.KindBegin:
		s.begin = m.Begin
		s.at = event.Position{Timeline: s.timeline(m.Begin.FinalLSN), Commit: m.Begin.FinalLSN}
		if err := s.checkRollback(); err != nil {
			return err
		}
		if s.renumbered != nil && s.renumbered.Has(s.at.Commit) {
			s.at.Index = renumberedIndex
		}
	case decoder.KindInsert:
		return s.insert(m)
	case decoder.KindCommit:
		s.commit(m.Commit.EndLSN)
	case decoder.KindUpdate, decoder.KindDelete:
		published := s.tableChanged(m.Relation, m, nil)
		b := s.bind(m.Relation)
		if b.features != nil {
			s.featureChanged(b, m)
		} else if !published && b.role != rolePublishedTable {
			s.ignore(m)
		}
	case decoder.KindTruncate:
		s.truncate(m)
	case decoder.KindLogical:
		s.metrics.Heartbeat.Received(m.Logical.Prefix, m.Logical.Content, time.Now())
		if string(m.Logical.Prefix) == s.contestPrefix {
			s.contested(fmt.Sprintf("source %.64q, which has the same slot.name,", m.Logical.Content), s.begin.CommitTime)
		}
	case decoder.KindRelation: // each row refers to its relation
		s.described = [2]*decoder.Relation{s.described[1], m.Relation}
		s.requestAttachCheck()
	case decoder.KindOrigin, decoder.KindType:
	}
	return nil
}

// commit ends the open transaction and adds its milestone.
func (s *receiver) commit(end decoder.LSN) {
	s.pending = s.geometry.End(s.pending)
	for _, d := range s.directChanges {
		d.End(s.metrics.DirectChanges)
	}
	s.pending = inflight.AppendMilestone(s.pending, end, end)
	s.lastCommit = end
	s.reached(end)
}

// Oversize handles a row larger than publish.max_row, of which only the beginning was read. If it belongs to an outbox, it
// becomes a row that cannot be published. It is skipped if the checkpoint covers it, or if the columns that were read show that the filter
// excludes it. An update is no event, and takes no position. Changes of published tables go to HandlePart instead.
func (s *receiver) Oversize(e *slot.TooLargeError) error {
	b := s.bind(e.Relation)
	if b.features != nil {
		s.oversizedFeatureChange(b, e)
	}
	if e.Update {
		return nil
	}
	at, isEvent, err := s.position(b)
	if err != nil || !isEvent || at.Compare(s.storedUpTo) <= 0 {
		return err
	}
	rec := s.record(b, at, partOf(e))
	for i := len(e.Prefix); i < len(e.Relation.Columns); i++ {
		rec.Values[i].Kind = decoder.ValueUnchanged // unknown: NULL would get a default, or be filtered
	}
	if s.filters(b, rec.Values) {
		return nil
	}
	rec.Unreadable = e
	if b.drift != nil {
		rec.Unreadable = fmt.Errorf("%w; %w", b.drift, e)
	}
	s.add(s.pool.Row(rec))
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
func (s *receiver) Idle(walEnd decoder.LSN) {
	if walEnd > s.lastCommit { // a walsender that keeps up repeats the end of each commit, which need not wake transformer and loop again
		s.pending = inflight.AppendMilestone(s.pending, walEnd, 0)
	}
	s.reached(walEnd)
}

// Flush passes on the rows and milestones that were added since the last Flush.
func (s *receiver) Flush() {
	s.out.Put(s.pending...)
	clear(s.pending)
	s.pending = s.pending[:0]
}

// Full is the back-pressure: reading pauses until the session opens the gate, until messages are sent, until memory is free, or until
// transformer and loop take the rows that wait for them. Rows that wait for their look-up must not fill the budget: the transformer could
// then look nothing up until all earlier rows are stored.
func (s *receiver) Full() bool {
	toldToPause := !s.started.Load() || s.awaitsAttachCheck.Load() || s.saturated.Load()
	if toldToPause {
		return true
	}
	return s.budget.Full() || s.out.Long() || s.routed.Long()
}

// featureChanged processes a change in a features table whose geometries are taken from the WAL.
func (s *receiver) featureChanged(b *tableBinding, m *decoder.Message) {
	features.FillUnchanged(m)
	for _, p := range b.features {
		s.pending = s.geometry.Change(s.pending, p, m)
	}
	b.direct.Add(b.features[0], m)
}

// oversizedFeatureChange processes a change in such a table that was too large to be read. It may concern any feature. So
// geometries that the transaction has written before are not used any more, and rows that wait for one are looked up.
func (s *receiver) oversizedFeatureChange(b *tableBinding, e *slot.TooLargeError) {
	s.pending = s.geometry.Missed(s.pending)
	m := decoder.Message{Kind: decoder.KindInsert, New: partOf(e)}
	if e.Update {
		m.Kind = decoder.KindUpdate
	}
	b.direct.Add(b.features[0], &m)
}

// position returns the outbox position of an insert. Inserts into every table of the outboxes' publication have one, but only
// those into an outbox are events. It advances s.at, so it must be called exactly once for an insert, even one that is then skipped or
// filtered.
func (s *receiver) position(b *tableBinding) (at event.Position, isEvent bool, err error) {
	switch b.role {
	case roleCounted:
	case roleFeaturesOnly:
		return at, false, nil
	case rolePublishedTable:
		if !s.readsTables() { // another session may get this transaction without the insert
			return at, false, nil
		}
	case roleUnknown:
		if s.begin.FinalLSN > s.published.UpTo { // the table may have been added to either publication
			return at, false, errorpolicy.ErrPublicationGrew
		}
	}
	at = s.at
	s.at.Index++
	if b.announces != nil {
		b.announces.Announce()
	}
	return at, b.outbox != nil, nil
}

// insert makes a row of an insert into an outbox, unless the filter excludes it or the checkpoint covers it. Rows that were stored
// after the checkpoint are skipped later, by Preparer.SkipStored.
func (s *receiver) insert(m *decoder.Message) error {
	b := s.bind(m.Relation)
	if b.features != nil {
		s.featureChanged(b, m)
	}
	if s.tableChanged(m.Relation, m, nil) {
		return nil
	}
	at, isEvent, err := s.position(b)
	if err != nil || !isEvent {
		return err
	}
	if s.filters(b, m.New) {
		return nil
	}
	stored := at.Compare(s.storedUpTo) <= 0
	if stored {
		s.metrics.Skipped.Inc()
		// Within a transaction, the geometry of a stored event is the previous one for the feature's next event. TxGeometry drops
		// the row after it has noted that.
		if b.outbox.FeatureTable == nil || at.Commit != s.storedUpTo.Commit {
			return nil
		}
	}
	r := s.pool.Row(s.record(b, at, m.New))
	r.Pub.Done = stored
	s.add(r)
	return nil
}

// filters reports whether outboxes[].only excludes an insert, and counts it. The insert must have its position already, so that a change
// of the filter does not renumber a transaction that is sent again.
func (s *receiver) filters(b *tableBinding, values decoder.Tuple) bool {
	if b.binding.Selects(b.complete(values)) {
		return false
	}
	s.metrics.Filtered.Inc()
	return true
}

// record returns the record of an insert in the open transaction.
func (s *receiver) record(b *tableBinding, at event.Position, values decoder.Tuple) inflight.Record {
	return inflight.Record{
		Outbox: b.outbox, Binding: b.binding, Values: b.complete(values), Unreadable: b.drift,
		Origin: inflight.Origin{Position: at, CommittedAt: s.begin.CommitTime, XID: s.begin.XID},
	}
}

// add appends a row. One read can bring thousands, so they are passed on in parts: Full sees only what was passed on.
func (s *receiver) add(r *inflight.Row) {
	const part = 256
	s.pending = s.geometry.Add(s.pending, r)
	if len(s.pending) >= part {
		s.Flush()
	}
}

// ignore logs a change that is not published, once for each table and kind. Only inserts into an outbox are events.
func (s *receiver) ignore(m *decoder.Message) {
	name := "(several)"
	if m.Relation != nil {
		name = m.Relation.Namespace + "." + m.Relation.Name
	}
	key := name + "/" + string(rune(m.Kind))
	if !s.warned[key] {
		s.warned[key] = true
		s.log.Warn("publication sends changes that are not inserts; they are not published", "table", name, "message", string(rune(m.Kind)))
	}
}
