package features

import (
	"strconv"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// A transaction may change any number of features, so old histories are dropped with their versions.
func TestLargeTransactionKeepsABoundedHistory(t *testing.T) {
	table := &Table{Name: "public.features", ID: []string{"id"}, Version: "version", Geometry: "geom"}
	rel := &decoder.Relation{ReplicaIdentity: identityFull}
	for _, name := range []string{"id", "version", "geom"} {
		rel.Columns = append(rel.Columns, decoder.Column{Name: name, Key: true})
	}
	at, ok := table.Columns(rel)
	if !ok {
		t.Fatal("the relation has all columns")
	}
	row := func(values ...string) decoder.Tuple {
		var tuple decoder.Tuple
		for _, v := range values {
			tuple = append(tuple, decoder.Value{Kind: decoder.ValueText, Data: []byte(v)})
		}
		return tuple
	}
	const limit = 64 << 10
	c, outbox := NewChanges(limit), new(event.Table)
	for i := range 5000 {
		id := strconv.Itoa(i)
		v := c.Add(at, &decoder.Message{Kind: decoder.KindUpdate, OldKind: decoder.OldFull, Old: row(id, "1", "A"), New: row(id, "2", "B")})
		if before := c.RecordEvent(outbox, table, []byte(id), v); before == nil || string(before.Geometry) != "A" {
			t.Fatalf("feature %s: previous version %v", id, before)
		}
		if c.Size() > limit || len(c.histories) > len(c.order) {
			t.Fatalf("%d bytes are used by %d histories and %d versions", c.Size(), len(c.histories), len(c.order))
		}
	}
	if c.Reset(); c.Size() != 0 || len(c.histories) != 0 || len(c.versions) != 0 {
		t.Fatalf("%d bytes are still used after the transaction", c.Size())
	}
}

func TestFeaturesAreStillFollowedAfterALargeTransaction(t *testing.T) {
	table := &Table{ID: []string{"id"}, Version: "version", Geometry: "geom"}
	at, _ := table.Columns(&decoder.Relation{Columns: []decoder.Column{{Name: "id"}, {Name: "version"}, {Name: "geom"}}})
	c := NewChanges(1 << 20)
	for range keptCapacity + 1 {
		addChange(&c, at, ">a1A")
	}
	c.Reset()

	addChange(&c, at, "b1B")
	if v, _ := c.Find(table, []byte("b"), []byte("1")); placeOf(v) != "B" {
		t.Errorf("got %s", placeOf(v))
	}
}
