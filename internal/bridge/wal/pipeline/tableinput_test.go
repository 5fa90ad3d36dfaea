package pipeline

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

const piersOID, buoysOID, partitionOID = 10, 11, 12

const twoTables = `
source: {name: app}
postgres: {url: "postgres://127.0.0.1:1/unused"}
nats: {url: "nats://127.0.0.1:1"}
tables: [{table: public.piers, columns: [body], geometry: none}, {table: public.buoys, columns: [body], geometry: none}]
`

func tableRelation(oid uint32, name string) *decoder.Relation {
	return &decoder.Relation{OID: oid, Namespace: "public", Name: name, ReplicaIdentity: 'd', Columns: []decoder.Column{
		{Name: "id", TypeOID: oidText, Key: true}, {Name: "body", TypeOID: oidText},
	}}
}

// tableReceiver is a testReceiver whose session also publishes the tables piers and buoys. Their column body is an enum.
type tableReceiver struct {
	*testReceiver
	session      *Session
	piers, buoys *decoder.Relation
}

// newTableReceiver opens the tables after the edits. The first transaction commits at 0x1100, and the second at 0x1200.
func newTableReceiver(t *testing.T, edits ...func(*Session)) *tableReceiver {
	t.Helper()
	f := &tableReceiver{newTestReceiver(t), linkedSession(), tableRelation(piersOID, "piers"), tableRelation(buoysOID, "buoys")}
	s := f.session
	s.receiver = f.receiver
	cfg, _, err := config.Load(config.Options{File: "test", Text: twoTables, Environ: []string{}})
	f.must(err)
	s.Resources.Source, err = source.New(cfg, discard)
	f.must(err)

	s.o.Tables.Reading = changes.Reading{Publication: "tables", Tables: map[string]changes.Seen{}, Began: 0x1200, Ended: 0x1200}
	for i, rel := range []*decoder.Relation{f.piers, f.buoys} {
		name := "public." + rel.Name
		f.must(s.source().SetShape(s.source().Tables[i], &changes.Shape{
			Name: name, OID: rel.OID, Parts: []uint32{rel.OID, partitionOID}, Key: []int{0}, Published: []int{1}, Geometry: -1,
			Columns: []changes.Column{{Name: "id", TypeOID: oidText}, {Name: "body", TypeOID: oidText}},
		}))
		s.o.Tables.Reading.Tables[name] = changes.Seen{
			OID: rel.OID, Signature: changes.Signature{Member: name, Shape: "listed"}, Settled: 1,
			Enums: []changes.Enum{{Column: "body", Labels: []string{"old"}}},
		}
	}
	s.ledger = changes.NewLedger(s.o.Tables.Reading, func(string) string { return "" })

	for _, edit := range edits {
		edit(s)
	}
	s.saved.Tables = s.ledger.Encode()
	f.must(s.openTables(t.Context()))
	return f
}

func (f *testReceiver) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *tableReceiver) create(rel *decoder.Relation, id string) {
	f.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: rel, New: tuple(id, "old")})
}

// describe announces that the next change of piers is in a partition.
func (f *tableReceiver) describe(partition *decoder.Relation) {
	f.handle(&decoder.Message{Kind: decoder.KindRelation, Relation: f.piers})
	f.handle(&decoder.Message{Kind: decoder.KindRelation, Relation: partition})
}

// wantChanges compares the rows that were passed on. Each is "index type aggregate".
func (f *tableReceiver) wantChanges(want ...string) {
	f.t.Helper()
	var got []string
	for _, it := range f.items() {
		if r := it.Row; r != nil {
			got = append(got, fmt.Sprintf("%d %s %s", r.Pub.Position.Index, r.Event.EventType, r.Event.AggregateID))
		}
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("got %q, want %q", got, want)
	}
}

// checkpointed returns what the next checkpoint says about a table.
func (f *tableReceiver) checkpointed(table string) changes.State {
	ledger, err := changes.DecodeLedger(f.session.nextCheckpoint(time.Now()).checkpoint.Tables)
	f.must(err)
	return ledger.Tables["public."+table]
}

func (f *tableReceiver) sendEveryKindOfChange() {
	f.begin()
	f.create(f.piers, "a")
	f.handle(&decoder.Message{Kind: decoder.KindUpdate, Relation: f.piers, OldKind: decoder.OldFull, Old: tuple("a", "old"), New: tuple("b", "old")})
	f.handle(&decoder.Message{Kind: decoder.KindUpdate, Relation: f.buoys, New: tuple("c", "old")})
	f.handle(&decoder.Message{Kind: decoder.KindDelete, Relation: f.piers, OldKind: decoder.OldFull, Old: tuple("b", "old")})
	f.handle(&decoder.Message{Kind: decoder.KindTruncate, Truncated: []*decoder.Relation{f.piers, tableRelation(99, "other"), f.buoys}})
	f.insert(outboxRelation(1, "outbox"), "x")
	f.commit()
}

// recordingCopier counts the changes that it gets.
type recordingCopier struct {
	Copier
	changed int
}

func (c *recordingCopier) Changed(*source.Outbox, uint32, *changes.Change) { c.changed++ }

func (c *recordingCopier) Reached(_ decoder.LSN, pending []inflight.Item) []inflight.Item {
	return pending
}

func TestChangesOfTablesResumeAfterAnyPosition(t *testing.T) {
	all := []string{"0 created a", "1 removed a", "2 created b", "3 changed c", "5 removed b", "6 truncated $all", "7 truncated $all", "8 placed o"}
	for i, index := range []uint32{0, 1, 2, 3, 5, 6, 7} {
		f, copier := newTableReceiver(t), &recordingCopier{}
		f.copier = copier
		f.storedUpTo = event.Position{Timeline: 1, Commit: 0x1100, Index: index}
		f.sendEveryKindOfChange()

		rest := all[i+1:]
		f.wantChanges(rest...)
		if copier.changed != len(rest)-1 {
			t.Errorf("the copier has seen %d changes of %q", copier.changed, rest)
		}
	}
}

func TestChangesThatAreLeftOutKeepTheirPositions(t *testing.T) {
	refused := newTableReceiver(t, func(s *Session) { s.source().Tables[0].Refused = &slot.RefusedError{} })
	suspended := newTableReceiver(t)
	suspended.session.suspendInput("public.piers", 0x1100)
	suspended.session.suspendInput("public.piers", 0x1200)
	renamed := newTableReceiver(t)
	renamed.piers.Name = "former_piers"
	replaced := newTableReceiver(t)
	replaced.session.endRenamed(changes.Reading{Tables: map[string]changes.Seen{"public.piers": {OID: 99}, "public.buoys": {OID: buoysOID}}}, 0x1100)

	for _, f := range []*tableReceiver{refused, suspended, renamed, replaced} {
		f.sendEveryKindOfChange()
		f.wantChanges("3 changed c", "7 truncated $all", "8 placed o")
		columns, _ := f.Wanted(&slot.TooLargeError{Relation: f.piers})
		if columns == nil {
			t.Error("an oversized change would not take its positions")
		}
	}
}

func TestATableCountsInEachOfItsRangesOnly(t *testing.T) {
	f := newTableReceiver(t, func(s *Session) {
		s.ledger.Ranges = []changes.Range{{OID: piersOID, To: 0x1200}, {OID: piersOID, From: 0x1300}}
	})
	f.published.Counted = map[string]bool{"public.outbox": true}
	for _, want := range [][]string{{"0 created a", "2 placed o"}, {"0 placed o"}, {"0 created a", "2 placed o"}} {
		f.begin()
		f.create(f.piers, "a")
		f.create(f.buoys, "b")
		f.insert(outboxRelation(1, "outbox"), "x")
		f.commit()
		f.wantChanges(want...)
	}
}

func TestTheCheckpointRecordsAChangeThatDoesNotFitItsTable(t *testing.T) {
	for name, alter := range map[string]func(*decoder.Relation){
		"another name":     func(r *decoder.Relation) { r.Name = "other" },
		"another schema":   func(r *decoder.Relation) { r.Namespace = "other" },
		"another column":   func(r *decoder.Relation) { r.Columns[1].Name = "other" },
		"another type":     func(r *decoder.Relation) { r.Columns[1].TypeOID = oidJSONB },
		"another identity": func(r *decoder.Relation) { r.Columns[0].Key, r.Columns[1].Key = false, true },
	} {
		t.Run(name, func(t *testing.T) {
			f, altered := newTableReceiver(t), tableRelation(piersOID, "piers")
			alter(altered)
			f.begin()
			f.create(f.piers, "a")
			f.wantChanges("0 created a")

			f.create(altered, "b")
			if name != "another type" {
				f.wantChanges()
			}
			f.create(f.piers, "c")
			if f.checkpointed("piers").Problem == "" || f.checkpointed("buoys").Problem != "" {
				t.Errorf("want a problem of piers only: %+v", f.session.ledger.Tables)
			}
			if f.session.TablesSaved() {
				t.Error("no checkpoint is due")
			}
		})
	}
}

func TestAPartitionWithoutTheKeySuspendsItsTableUnlessACopyFollows(t *testing.T) {
	for name, c := range map[string]struct {
		wanted             string
		commit, storedUpTo decoder.LSN
		suspended          bool
	}{
		"no copy is due":                 {commit: 0x1100, suspended: true},
		"a copy follows the change":      {wanted: "added", commit: 0x1100},
		"the change may follow the copy": {wanted: "added", commit: 0x1200, suspended: true},
		"an earlier session has seen it": {commit: 0x1100, storedUpTo: 0x1200},
	} {
		f := newTableReceiver(t, func(s *Session) { s.ledger.Tables["public.piers"] = changes.State{Wanted: c.wanted} })
		f.storedUpTo = event.Position{Timeline: 1, Commit: c.storedUpTo}
		f.lsn = c.commit - 0x100
		partition := tableRelation(partitionOID, "piers_1")
		partition.Columns[0].Key, partition.Columns[1].Key = false, true

		f.begin()
		f.describe(partition)
		f.create(f.piers, "a")
		problem := f.checkpointed("piers").Problem
		if (problem != "") != c.suspended {
			t.Errorf("%s: the problem is %q", name, problem)
		}
		if c.suspended {
			f.wantChanges()
		}
	}
}

func TestAnUnknownPartitionIsAProblemIfPartitionsAreNotListed(t *testing.T) {
	f := newTableReceiver(t, func(s *Session) { s.ledger.Tables["public.piers"] = changes.State{} })
	f.begin()
	f.describe(tableRelation(99, "piers_2"))
	f.create(f.piers, "a")
	if f.checkpointed("piers").Problem == "" {
		t.Error("the table would not be copied if the partition were dropped")
	}
}

func TestAnOversizedChangeIsParkedOnlyIfItLacksAWantedValue(t *testing.T) {
	f := newTableReceiver(t)
	f.begin()
	for _, complete := range []bool{false, true} {
		m := &decoder.Message{Kind: decoder.KindInsert, Relation: f.piers, New: tuple("a", "old")}
		f.must(f.HandlePart(m, &slot.TooLargeError{Relation: f.piers, Prefix: tuple("SECRET")}, complete))
		why := f.items()[0].Row.Unpublishable
		if (why == nil) != complete || strings.Contains(fmt.Sprint(why), "SECRET") {
			t.Errorf("complete %v: the reason to park it is %v", complete, why)
		}
	}
}
