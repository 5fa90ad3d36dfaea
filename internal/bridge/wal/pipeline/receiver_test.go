package pipeline

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/merge"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

const (
	oidText        = 25
	oidTimestamptz = 1184
	oidJSONB       = 3802

	someTime = "2026-11-30 22:53:39+00"
)

var discard = slog.New(slog.DiscardHandler)

// outboxRelation returns the relation of an outbox, as the server describes it.
func outboxRelation(oid uint32, name string) *decoder.Relation {
	rel := &decoder.Relation{OID: oid, Namespace: "public", Name: name}
	for _, column := range []string{"id", "aggregate_type", "aggregate_id", "event_type"} {
		rel.Columns = append(rel.Columns, decoder.Column{Name: column, TypeOID: oidText})
	}
	rel.Columns = append(rel.Columns, decoder.Column{Name: "payload", TypeOID: oidJSONB}, decoder.Column{Name: "created_at", TypeOID: oidTimestamptz})
	return rel
}

func tuple(values ...string) decoder.Tuple {
	var t decoder.Tuple
	for _, v := range values {
		t = append(t, decoder.Value{Kind: decoder.ValueText, Data: []byte(v)})
	}
	return t
}

// testReceiver is a receiver with one outbox, public.outbox. Its methods send it messages, as a replication stream does.
type testReceiver struct {
	*receiver
	t    *testing.T
	lsn  decoder.LSN
	last *decoder.Message
}

func newTestReceiver(t *testing.T) *testReceiver {
	t.Helper()
	table := &event.Table{Name: "public.outbox", Kind: event.KindEvent}
	s := &receiver{
		outboxes: map[string]*source.Outbox{table.Name: {Table: table}}, timeline: func(decoder.LSN) uint32 { return 1 },
		out: inflight.NewQueue(), routed: inflight.NewQueue(), budget: inflight.NewBudget(1 << 20), pool: new(inflight.Pool), metrics: metrics.New("s"),
		log: discard, bindings: map[uint32]*tableBinding{}, warned: map[string]bool{}, directChanges: map[string]*features.DirectChanges{},
	}
	s.window.Release = s.release
	s.geometry, s.storedBefore = inflight.NewTxGeometry(s.budget), time.Unix(2, 0) // after each commit
	return &testReceiver{receiver: s, t: t, lsn: 0x1000, last: new(decoder.Message)}
}

// handle passes a message to the receiver as slot.Stream does. That reuses one decoder.Message, so an insert still has the old row of the
// previous change.
func (f *testReceiver) handle(m *decoder.Message) {
	f.t.Helper()
	if m.Kind == decoder.KindInsert {
		m.OldKind, m.Old = f.last.OldKind, f.last.Old
	}
	f.last = m
	if err := f.Handle(m, f.lsn); err != nil {
		f.t.Fatal(err)
	}
}

func (f *testReceiver) begin() {
	f.lsn += 0x100
	f.handle(&decoder.Message{Kind: decoder.KindBegin, Begin: decoder.Begin{FinalLSN: f.lsn, CommitTime: time.Unix(1, 0), XID: 7}})
}

func (f *testReceiver) insert(rel *decoder.Relation, id string) {
	f.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: rel, New: tuple(id, "order", "o", "placed", "{}", someTime)})
}

func (f *testReceiver) commit() {
	f.handle(&decoder.Message{Kind: decoder.KindCommit, Commit: decoder.Commit{EndLSN: f.lsn + 0x30}})
}

// items returns the items that the receiver has passed on, and the rows of the open transaction.
func (f *testReceiver) items() []inflight.Item {
	f.window.Evict()
	f.Flush()
	return f.out.Take(nil)
}

// want compares the items that were passed on. A row is "id index", or "poison index" if it is unpublishable. An LSN is "milestone".
func (f *testReceiver) want(want ...string) {
	f.t.Helper()
	var got []string
	for _, it := range f.items() {
		switch {
		case it.Row == nil:
			got = append(got, "milestone")
		case it.Row.Unpublishable != nil:
			got = append(got, "poison "+string(rune('0'+it.Row.Pub.Position.Index)))
		default:
			got = append(got, string(it.Row.Event.ID)+" "+string(rune('0'+it.Row.Pub.Position.Index)))
		}
	}
	if len(got) != len(want) {
		f.t.Fatalf("got %q, want %q", got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			f.t.Fatalf("got %q, want %q", got, want)
		}
	}
}

func TestIndexCountsEveryInsertOfTheTransaction(t *testing.T) {
	f, outbox, other := newTestReceiver(t), outboxRelation(1, "outbox"), outboxRelation(2, "other")
	f.begin()
	f.insert(outbox, "a")
	f.insert(other, "x")
	f.insert(outbox, "b")
	f.commit()
	f.want("a 0", "b 2", "milestone")
	f.begin()
	f.insert(outbox, "c")
	f.commit()
	f.want("c 0", "milestone")
}

func TestOnlyRowsUpToTheCheckpointAreSkipped(t *testing.T) {
	f, outbox := newTestReceiver(t), outboxRelation(1, "outbox")
	f.storedUpTo = event.Position{Timeline: 1, Commit: 0x1200, Index: 1}
	for range 2 {
		f.begin()
		f.insert(outbox, "a")
		f.insert(outbox, "b")
		f.insert(outbox, "c")
		f.commit()
	}
	f.want("milestone", "c 2", "milestone")
}

func TestRowAboveMaxRowIsUnpublishableOnlyInAnOutbox(t *testing.T) {
	f, outbox, other := newTestReceiver(t), outboxRelation(1, "outbox"), outboxRelation(2, "other")
	large := func(rel *decoder.Relation) {
		if err := f.Oversize(&slot.TooLargeError{Relation: rel}); err != nil {
			t.Fatal(err)
		}
	}
	f.begin()
	large(other)
	f.insert(outbox, "a")
	large(outbox)
	f.commit()
	f.want("a 1", "poison 2", "milestone")
}

func TestDroppedColumnIsDriftAtTheNextRow(t *testing.T) {
	f, outbox := newTestReceiver(t), outboxRelation(1, "outbox")
	f.begin()
	f.insert(outbox, "a")
	f.commit()
	f.want("a 0", "milestone")
	changed := outboxRelation(1, "outbox")
	changed.Columns = changed.Columns[:3]
	f.begin()
	f.handle(&decoder.Message{Kind: decoder.KindRelation, Relation: changed})
	f.want()
	f.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: changed, New: tuple("b", "order", "o")})
	items := f.items()
	var drift *event.SchemaError
	if len(items) != 1 || !errors.As(items[0].Row.Unpublishable, &drift) {
		t.Fatalf("got %+v, want one row that is drift", items)
	}
}

// A renamed table keeps its OID and stays in the publication. Its rows still arrive, under a name that no outbox has.
func TestRenamedOutboxIsDrift(t *testing.T) {
	f, renamed := newTestReceiver(t), outboxRelation(1, "outbox_old")
	f.oids = map[uint32]*source.Outbox{1: f.outboxes["public.outbox"]}
	f.begin()
	f.insert(renamed, "a")
	f.commit()
	items := f.items()
	var drift *event.SchemaError
	if len(items) != 2 || items[0].Row == nil || !errors.As(items[0].Row.Unpublishable, &drift) || drift.Table != "public.outbox" {
		t.Fatalf("got %+v, want one row that is drift", items)
	}
}

func TestOnlyAKeepaliveBeyondTheLastCommitIsPassedOn(t *testing.T) {
	f := newTestReceiver(t)
	f.begin()
	f.commit()
	f.want("milestone")
	f.Idle(f.lsn + 0x30)
	f.want()
	f.Idle(f.lsn + 0x31)
	f.want("milestone")
}

func TestTransactionsWithoutRowsUseNoMemory(t *testing.T) {
	f := newTestReceiver(t)
	for range 10_000 {
		f.begin()
		f.commit()
		f.Idle(f.lsn + 0x40)
		f.Flush()
	}
	items := f.out.Take(nil)
	if len(items) > 2 {
		t.Fatalf("%d milestones wait for the transformer", len(items))
	}
	var tr lsnTracker
	for _, it := range items {
		tr.addMilestone(it.Milestone, it.LastCommit)
	}
	tr.advance()
	if tr.confirmable != f.lsn+0x40 || tr.lastCommit != f.lsn+0x30 {
		t.Fatalf("confirmable %s, last commit %s", tr.confirmable, tr.lastCommit)
	}
}

func TestRowsWaitingForTheTransformerUseLittleMemory(t *testing.T) {
	f := newTestReceiver(t)
	f.budget.Limit = 64 << 20
	f.started.Store(true)
	rel := outboxRelation(1, "outbox")
	for !f.Full() {
		f.begin()
		f.insert(rel, "a")
		f.commit()
		f.Flush()
	}
	if used := f.budget.Used(); used > f.budget.Limit/8 {
		t.Fatalf("%d bytes wait for the transformer", used)
	}
	if f.items(); f.Full() {
		t.Fatal("still full after the transformer has taken the rows")
	}
}

func TestReceiverPausesBeforeTheStartAndAboveTheMemoryLimit(t *testing.T) {
	f := newTestReceiver(t)
	if !f.Full() {
		t.Fatal("takes rows before the session has started")
	}
	f.started.Store(true)
	if f.Full() {
		t.Fatal("full after the start, with an unused budget")
	}
	f.begin()
	f.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: outboxRelation(1, "outbox"), New: tuple("a", "order", "o", "placed", string(make([]byte, merge.MostBytes)), someTime)})
	if !f.Full() {
		t.Fatal("takes more rows above the budget")
	}
	f.items()
}

// The publications are read by name when a session begins, and its backlog may show an outbox under a name that it had for a time.
func TestRenamedOutboxIsNotTakenForAnotherTable(t *testing.T) {
	for name, counted := range map[string]map[string]bool{
		"no publication has the name":   {"public.outbox": true},
		"a features table has the name": {"public.outbox": true, "public.outbox_old": false},
	} {
		t.Run(name, func(t *testing.T) {
			const sessionBegan = 0x9000
			f := newTestReceiver(t)
			f.oids = map[uint32]*source.Outbox{1: f.outboxes["public.outbox"]}
			f.namedAt = sessionBegan
			f.published = source.PublishedTables{Counted: counted, UpTo: sessionBegan}
			f.tables = map[uint32]*tableInput{2: {ranges: []changes.Range{{OID: 2, From: sessionBegan}}}}
			f.begin()
			f.insert(outboxRelation(1, "outbox_old"), "a")
			f.commit()
			f.want("poison 0", "milestone")
		})
	}
}

func TestFilteredAndOversizedRowsKeepTheirPositions(t *testing.T) {
	f, outbox := newTestReceiver(t), outboxRelation(1, "outbox")
	f.outboxes["public.outbox"].Table.Only = map[string][]string{"aggregate_type": {"order"}}
	f.storedUpTo = event.Position{Timeline: 1, Commit: 0x1100}
	f.begin()
	for _, large := range []slot.TooLargeError{
		{Prefix: tuple("stored", "order")},
		{Prefix: tuple("selected", "order")},
		{Prefix: tuple("excluded", "cart")},
		{Prefix: tuple("undecided")},
		{Prefix: tuple("no event", "order"), Update: true},
	} {
		large.Relation = outbox
		f.must(f.Oversize(&large))
	}
	f.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: outbox, New: tuple("excluded", "cart", "o", "placed", "{}", someTime)})
	f.insert(outbox, "a")
	f.want("poison 1", "poison 3", "a 5")
}

func TestARenumberedTransactionIsNotTakenForStored(t *testing.T) {
	f := newTestReceiver(t)
	f.storedUpTo = event.Position{Timeline: 1, Commit: 0x1100, Index: 5}
	f.renumbered = &changes.Range{From: 0x1100, To: 0x1200}
	for _, want := range []uint32{renumberedIndex, 0} {
		f.begin()
		f.insert(outboxRelation(1, "outbox"), "a")
		items := f.items()
		if len(items) != 1 || items[0].Row.Pub.Position.Index != want {
			t.Errorf("at %v: got %+v, want a row with the index %d", f.lsn, items, want)
		}
	}
}

// The server does not describe a partitioned table again when it gets its name back.
func TestAnOutboxThatHasItsNameBackIsPublishedAgain(t *testing.T) {
	f, renamed := newTestReceiver(t), outboxRelation(1, "outbox_old")
	f.oids = map[uint32]*source.Outbox{1: f.outboxes["public.outbox"]}
	f.namedAt = 0x1200
	for _, want := range []string{"poison 0", "a 0"} {
		f.begin()
		f.insert(renamed, "a")
		f.want(want)
	}

	f.insert(outboxRelation(1, "renamed_again"), "b")
	f.want("poison 1")
}
