package pipeline

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

func textRelation(oid uint32, name string, columns ...string) *decoder.Relation {
	rel := &decoder.Relation{OID: oid, Namespace: "public", Name: name}
	for _, column := range columns {
		rel.Columns = append(rel.Columns, decoder.Column{Name: column, TypeOID: oidText})
	}
	return rel
}

// withKey makes the first column the replica identity, and returns the relation.
func withKey(rel *decoder.Relation) *decoder.Relation {
	rel.Columns[0].Key = true
	return rel
}

var (
	featuresRelation = withKey(textRelation(3, "features", "id", "version", "geom"))
	eventsRelation   = textRelation(4, "events", "id", "feature_id", "feature_version", "event_type")
)

// featureReceiver is a testReceiver with another outbox, public.events, whose geometries come from the changes of public.features.
type featureReceiver struct{ *testReceiver }

func newFeatureReceiver(t *testing.T) featureReceiver {
	t.Helper()
	f := newTestReceiver(t)
	table := &event.Table{Name: "public.events", Kind: event.KindFeature, Columns: event.Columns{
		ID: "id", FeatureID: "feature_id", FeatureVersion: "feature_version", EventType: "event_type",
	}}
	looked := &lookup.Table{Table: "public.features"}
	o := &source.Outbox{Table: table, Features: looked, Places: looked, FeatureTable: &features.Table{Name: "public.features", ID: []string{"id"}, Version: "version", Geometry: "geom"}}
	f.outboxes[table.Name], f.featureTables = o, []*features.Table{o.FeatureTable}
	f.started.Store(true)
	return featureReceiver{f}
}

func (s featureReceiver) update(id, version, geometry string) {
	s.handle(&decoder.Message{Kind: decoder.KindUpdate, Relation: featuresRelation, New: tuple(id, version, geometry)})
}

// updateKeepingGeometry sends an update that leaves a large geometry unchanged, so PostgreSQL omits it.
func (s featureReceiver) updateKeepingGeometry(id, version string) {
	row := append(tuple(id, version), decoder.Value{Kind: decoder.ValueUnchanged})
	s.handle(&decoder.Message{Kind: decoder.KindUpdate, Relation: featuresRelation, New: row})
}

func (s featureReceiver) emit(id, version string) {
	s.insertEvent(eventsRelation, id, version)
}

func (s featureReceiver) insertEvent(rel *decoder.Relation, id, version string) {
	s.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: rel, New: tuple(id+version, id, version, "moved")})
}

// geometries returns the geometries of the rows that were passed on: "?" if it is looked up later, "|" for an LSN without a row.
func (s featureReceiver) geometries() string {
	var all []string
	for _, it := range s.items() {
		switch {
		case it.Row == nil:
			all = append(all, "|")
		case it.Row.Geometry == nil:
			all = append(all, "?")
		default:
			all = append(all, string(it.Row.Geometry.Geometry))
		}
	}
	return strings.Join(all, " ")
}

func (s featureReceiver) wantGeometries(want string) {
	s.t.Helper()
	if got := s.geometries(); got != want {
		s.t.Errorf("passed on %q, want %q", got, want)
	}
}

func TestRowsWaitForTheirGeometryInOrder(t *testing.T) {
	s := newFeatureReceiver(t)
	s.begin()
	s.update("a", "1", "A1")
	s.emit("a", "1")
	s.wantGeometries("A1")
	s.emit("b", "1")
	s.emit("a", "1")
	s.emit("c", "1")
	s.update("c", "1", "C1")
	s.wantGeometries("")
	s.update("b", "1", "B1")
	s.wantGeometries("B1 A1 C1")
	s.emit("d", "1")
	s.emit("a", "1")
	s.wantGeometries("")
	s.commit()
	s.wantGeometries("? A1 |")
	s.begin()
	s.emit("a", "1") // the geometry was written in another transaction
	s.commit()
	s.wantGeometries("? |")
	if used := s.budget.Used(); used <= 0 {
		t.Errorf("%d bytes are in use", used)
	}
}

func TestUnchangedGeometryIsNeverStale(t *testing.T) {
	s := newFeatureReceiver(t)
	s.begin()
	s.update("a", "1", "A1")
	s.updateKeepingGeometry("a", "2")
	s.emit("a", "2")
	s.wantGeometries("A1")
	if err := s.Oversize(&slot.TooLargeError{Relation: featuresRelation, Update: true}); err != nil { // possibly of feature a
		t.Fatal(err)
	}
	s.updateKeepingGeometry("a", "4")
	s.emit("a", "4")
	s.commit()
	s.wantGeometries("? |")
}

func TestPositionsCountOnlyTablesInTheOutboxPublication(t *testing.T) {
	for _, counted := range []bool{false, true} {
		s := newFeatureReceiver(t)
		s.published.Counted = map[string]bool{"public.features": counted}
		s.begin()
		s.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: featuresRelation, New: tuple("a", "1", "A1")})
		s.emit("a", "1")
		items := s.items()
		if index := items[0].Row.Pub.Position.Index; (index == 1) != counted {
			t.Errorf("counted %v: the row has index %d", counted, index)
		}
	}
}

// If the id is not in the replica identity, an update does not show whether the feature had another id before.
func TestUnchangedGeometryIsLookedUpIfTheIDMayHaveChanged(t *testing.T) {
	s := newFeatureReceiver(t)
	withoutKey := textRelation(3, "features", "id", "version", "geom")
	s.begin()
	s.handle(&decoder.Message{Kind: decoder.KindUpdate, Relation: withoutKey, New: tuple("a", "1", "A1")})
	s.handle(&decoder.Message{Kind: decoder.KindUpdate, Relation: withoutKey, New: append(tuple("a", "2"), decoder.Value{Kind: decoder.ValueUnchanged})})
	s.emit("a", "2")
	s.commit()
	s.wantGeometries("? |")
}

// The configuration decides which feature tables are read from the WAL. It must not change outbox positions.
func TestPositionsDoNotDependOnTheConfiguredFeatureTables(t *testing.T) {
	for _, configured := range []bool{false, true} {
		s := newFeatureReceiver(t)
		if s.published.Counted = map[string]bool{"public.features": false}; !configured {
			s.featureTables = nil
		}
		s.begin()
		s.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: featuresRelation, New: tuple("a", "1", "A1")})
		s.emit("a", "1")
		s.commit()
		if index := s.items()[0].Row.Pub.Position.Index; index != 0 {
			t.Errorf("configured %v: the row has index %d", configured, index)
		}
	}
}

func TestTableAddedToAPublicationRestartsTheSession(t *testing.T) {
	s := newFeatureReceiver(t)
	s.published = source.PublishedTables{Counted: map[string]bool{}, UpTo: 1 << 40}
	insert := &decoder.Message{Kind: decoder.KindInsert, Relation: textRelation(9, "parcels", "id"), New: tuple("a")}
	s.begin()
	if err := s.Handle(insert, 0); err != nil { // the table was in a publication before, and is not any more
		t.Error(err)
	}
	s.published.UpTo = 0
	if err := s.Handle(insert, 0); !errors.Is(err, errorpolicy.ErrPublicationGrew) || errorpolicy.Fatal(err) != nil {
		t.Errorf("got %v", err)
	}
}

func TestLargeTransactionUsesBoundedMemory(t *testing.T) {
	s := newFeatureReceiver(t)
	large := strings.Repeat("0", 2000)
	atMost := func(share int64) { // checks the used part of the budget
		t.Helper()
		if used := s.budget.Used(); used > s.budget.Limit/share+8<<10 {
			t.Fatalf("%d bytes are in use of %d", used, s.budget.Limit)
		}
	}
	s.begin()
	for i := range 20_000 {
		s.update(fmt.Sprint(i), "1", large)
		atMost(8)
	}
	s.commit()
	if used := s.budget.Used(); used != 0 {
		t.Fatalf("%d bytes are still in use", used)
	}
	s.wantGeometries("|")
	s.begin()
	for i := range 5_000 { // all events come first: those that cannot wait are looked up, the others get the geometry from the WAL
		s.emit(fmt.Sprint(i), "1")
		for _, it := range s.items() {
			s.budget.Finish(it.Row.Pub.Size)
		}
		atMost(4)
	}
	fromWAL := 0
	for i := range 5_000 {
		s.update(fmt.Sprint(i), "1", large)
		for _, it := range s.items() {
			if it.Row.Geometry != nil {
				fromWAL++
			}
			s.budget.Finish(it.Row.Pub.Size)
		}
		atMost(2)
	}
	s.commit()
	s.wantGeometries("|")
	if fromWAL == 0 || s.budget.Used() != 0 {
		t.Errorf("%d events have their geometry from the WAL; %d bytes are still in use", fromWAL, s.budget.Used())
	}
}

func TestRowsWaitingForGeometryNeverPauseTheReceiver(t *testing.T) {
	s := newFeatureReceiver(t)
	s.begin()
	for share := range int64(10) {
		large := strings.Repeat("0", int(s.budget.Limit*(share+1)/10))
		s.update("a", "1", large)
		s.emit("b"+large, "1")
		s.emit("b", "1")
		s.update("c", "1", large)
		for _, it := range s.items() {
			s.budget.Finish(it.Row.Pub.Size)
		}
		if s.Full() {
			t.Fatalf("the transaction alone holds %d bytes of %d", s.budget.Used(), s.budget.Limit)
		}
	}
}
