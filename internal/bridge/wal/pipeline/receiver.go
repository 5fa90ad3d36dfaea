package pipeline

import (
	"fmt"
	"log/slog"
	"slices"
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

// receiver turns messages of the replication stream into rows and marks. It runs on the goroutine of the replication connection,
// so it only copies data and never waits: otherwise a slow NATS server would keep the connection from sending its status updates.
type receiver struct {
	outboxes      map[string]*source.Outbox
	oids          map[uint32]*source.Outbox // by table OID when the session began: a renamed table keeps its OID
	namedAt       decoder.LSN               // at which the tables of oids had their configured names
	timeline      func(decoder.LSN) uint32
	storedUpTo    event.Position // the checkpoint's Position: rows up to it are stored or parked
	storedBefore  time.Time      // see history.CoveredBefore
	rolledBack    atomic.Bool    // see checkRollback
	recordSkipped func(since time.Time) error
	out           *inflight.Queue
	routed        *inflight.Queue // from the transformer to the loop
	budget        *inflight.Budget
	geometry      inflight.TxGeometry
	featureTables []*features.Table
	published     source.PublishedTables
	directChanges map[string]*features.DirectChanges // by the name of the features table
	pool          *inflight.Pool
	metrics       *metrics.Metrics
	log           *slog.Logger
	contestPrefix string // of the logical message of another source that has tried to take the slot
	contested     func(by string, at time.Time)
	started       atomic.Bool // true while rows may be taken
	saturated     atomic.Bool // true while enough rows are ready to send: reading more would only fill memory

	pending  []inflight.Item // passed on by Flush, when the connection has processed all that it had read
	bindings map[uint32]*tableBinding
	warned   map[string]bool // tables and kinds of change that are not published; each is logged once

	tables     map[uint32]*tableInput // by OID
	described  [2]*decoder.Relation   // the last two Relation messages since a change
	doubts     chan doubt             // nil unless the walsender misses that a partition is detached
	doubting   atomic.Bool            // true until a doubt is answered
	renumbered *changes.Range         // see renumberedIndex; usually nil
	copier     Copier                 // nil without tables

	begin decoder.Begin
	at    event.Position // the outbox position of the next insert
}

// tableBinding is a table as its last Relation message describes it.
type tableBinding struct {
	relation *decoder.Relation
	outbox   *source.Outbox // nil: not configured
	binding  *event.Binding
	drift    error // schema drift: why the outbox cannot be read with these columns; binding then reads those that it can
	// formerName means that relation has a name that the outbox had before the session began.
	formerName bool

	features     []features.Columns
	direct       *features.DirectChanges // of this features table
	announces    *features.DirectChanges // of the features table that the outbox's rows are about
	featuresOnly bool                    // its inserts do not count in outbox positions
	unknown      bool                    // it was in neither publication when the session began, so that is not known
	ofTables     bool                    // it is unknown, but not new in the features' publication, and the session reads that of tables
}

// Handle processes one message of the replication stream.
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
		if b := s.bind(m.Relation); b.features != nil {
			s.featureChanged(b, m)
		} else if !published && !b.ofTables {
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
		s.doubtPartition()
	case decoder.KindOrigin, decoder.KindType:
	}
	return nil
}

// commit ends the open transaction and adds its mark.
func (s *receiver) commit(end decoder.LSN) {
	s.pending = s.geometry.End(s.pending)
	for _, d := range s.directChanges {
		d.End(s.metrics.DirectChanges)
	}
	s.pending = inflight.AppendMark(s.pending, end, end)
	s.reached(end)
}

// Oversize handles a row larger than publish.max_row, of which only the beginning was read. If it belongs to an outbox, it
// becomes a row that cannot be published.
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
	for i := len(e.Prefix); i < len(rec.Values); i++ {
		rec.Values[i].Kind = decoder.ValueUnchanged // unknown: NULL would get a default, or be filtered
	}
	if s.filters(b, rec.Values) {
		return nil
	}
	if rec.Unreadable = e; b.drift != nil {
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

// Idle adds a mark at the end of the server's WAL. It is called while no transaction is open in the stream.
func (s *receiver) Idle(walEnd decoder.LSN) {
	s.pending = inflight.AppendMark(s.pending, walEnd, 0)
	s.reached(walEnd)
}

// Flush passes on the rows and marks that were added since the last Flush.
func (s *receiver) Flush() {
	s.out.Put(s.pending...)
	clear(s.pending)
	s.pending = s.pending[:0]
}

// Full is the back-pressure: reading pauses until the session opens the gate, until messages are sent, until memory is free, or until
// transformer and loop take the rows that wait for them. Rows that wait for their look-up must not fill the budget: the transformer could
// then look nothing up until all earlier rows are stored.
func (s *receiver) Full() bool {
	return !s.started.Load() || s.doubting.Load() || s.saturated.Load() || s.budget.Full() || s.out.Long() || s.routed.Long()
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
// those into an outbox are events.
func (s *receiver) position(b *tableBinding) (at event.Position, isEvent bool, err error) {
	switch {
	case b.unknown && !b.ofTables && s.begin.FinalLSN > s.published.UpTo: // the table may have been added to either publication
		return at, false, errorpolicy.ErrPublicationGrew
	case b.featuresOnly, b.ofTables && !s.readsTables():
		return at, false, nil
	}
	at = s.at
	s.at.Index++
	if b.announces != nil {
		b.announces.Announce()
	}
	return at, b.outbox != nil, nil
}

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
	if b.binding.Selects(values) {
		return false
	}
	s.metrics.Filtered.Inc()
	return true
}

// record returns the record of an insert in the open transaction.
func (s *receiver) record(b *tableBinding, at event.Position, values decoder.Tuple) inflight.Record {
	return inflight.Record{
		Outbox: b.outbox, Binding: b.binding, Values: values, Unreadable: b.drift,
		Origin: inflight.Origin{Position: at, CommittedAt: s.begin.CommitTime, XID: s.begin.XID},
	}
}

// add appends a row. One read can bring thousands, so they are passed on in parts: Full sees only what was passed on.
func (s *receiver) add(r *inflight.Row) {
	const part = 256
	if s.pending = s.geometry.Add(s.pending, r); len(s.pending) >= part {
		s.Flush()
	}
}

// bind returns the binding of a relation. It creates one if the relation is new or has changed, for example by ALTER TABLE.
func (s *receiver) bind(rel *decoder.Relation) *tableBinding {
	last := s.bindings[rel.OID]
	same := last != nil && last.relation == rel
	// The server does not describe a partitioned table again when it gets its name back.
	undone := same && last.formerName && s.begin.FinalLSN >= s.namedAt
	if same && !undone {
		return last
	}
	name := rel.Namespace + "." + rel.Name
	b := &tableBinding{relation: rel, outbox: s.outboxes[name]}
	for _, f := range s.featureTables {
		if p, ok := f.Columns(rel); ok && f.Name == name {
			b.features = append(b.features, p)
		}
	}
	if b.outbox == nil && s.published.Counted != nil {
		counted, known := s.published.Counted[name]
		b.featuresOnly, b.unknown = known && !counted, !known
		b.ofTables = !known && len(s.tables) > 0 && (s.published.Others == nil || s.published.Others[name])
	}
	if undone {
		b.outbox = s.oids[rel.OID]
	}
	switch {
	case b.outbox != nil:
		b.binding, b.drift = b.outbox.Table.Bind(rel)
	case s.oids[rel.OID] != nil:
		b.outbox = s.oids[rel.OID]
		b.binding, _ = b.outbox.Table.Bind(rel)
		b.drift = &event.SchemaError{Table: b.outbox.Table.Name, Reason: "it was renamed to " + name}
		b.formerName = s.begin.FinalLSN < s.namedAt
	case b.featuresOnly || b.ofTables || b.features != nil || s.tables[rel.OID] != nil:
	case !s.warned[name]:
		s.warned[name] = true
		s.log.Warn("publication has a table that is not configured as an outbox; its rows are not published", "table", name)
	}
	s.warnUnmapped(last, b)
	if b.outbox != nil && b.outbox.FeatureTable != nil {
		b.announces = s.directChangesOf(b.outbox.FeatureTable.Name)
	}
	if b.features != nil {
		b.direct = s.directChangesOf(name)
	}
	s.bindings[rel.OID] = b
	return b
}

// warnUnmapped logs the columns that an outbox has lost although it can still be read: those that were found by their default names.
func (s *receiver) warnUnmapped(before, now *tableBinding) {
	if before == nil || before.binding == nil || now.binding == nil || now.drift != nil {
		return
	}
	for _, name := range before.binding.Mapped() {
		if !slices.Contains(now.binding.Mapped(), name) {
			s.log.Warn("an optional column can no longer be read; events lack its value", "table", now.outbox.Table.Name, "column", name)
		}
	}
}

// directChangesOf returns the counts of a features table.
func (s *receiver) directChangesOf(table string) *features.DirectChanges {
	d := s.directChanges[table]
	if d == nil {
		d = &features.DirectChanges{}
		s.directChanges[table] = d
	}
	return d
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
