package pipeline

import (
	"testing"

	dto "github.com/prometheus/client_model/go"

	"github.com/tidegate-cdc/tidegate/decoder"
)

func TestDirectChangesAreCounted(t *testing.T) {
	s := newFeatureReceiver(t)
	create := func(id string) {
		s.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: featuresRelation, New: tuple(id, "1", "A")})
	}
	remove := func(id string) {
		s.handle(&decoder.Message{Kind: decoder.KindDelete, Relation: featuresRelation, Old: tuple(id, "1", "A")})
	}
	s.begin()
	create("a")
	s.update("a", "2", "A")
	s.update("b", "2", "A")
	remove("c")
	remove("d") // it moves to another partition
	create("d")
	s.commit()
	s.begin()
	create("e")
	s.emit("e", "1")
	remove("e")
	s.commit()
	for kind, want := range map[string]float64{"created": 1, "changed": 3, "removed": 1} {
		var counter dto.Metric
		if err := s.metrics.DirectChanges.WithLabelValues(kind).Write(&counter); err != nil {
			t.Fatal(err)
		}
		if got := counter.GetCounter().GetValue(); got != want {
			t.Errorf("%v %s, want %v", got, kind, want)
		}
	}
}
