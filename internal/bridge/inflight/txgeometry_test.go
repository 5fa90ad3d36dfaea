package inflight

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// movingFeature is a feature with two outboxes. Its geometry is a letter.
type movingFeature struct {
	id       string
	columns  features.Columns
	outboxes []*source.Outbox
	version  int
	place    string
}

// movingFeatures returns the features of two tables, which have the same ids.
func movingFeatures() (all []*movingFeature) {
	relation := &decoder.Relation{ReplicaIdentity: 'f'}
	for _, name := range []string{"id", "version", "geom"} {
		relation.Columns = append(relation.Columns, decoder.Column{Name: name, Key: true})
	}
	for _, table := range []*features.Table{{Number: 1}, {Number: 2}} {
		table.ID, table.Version, table.Geometry = []string{"id"}, "version", "geom"
		columns, _ := table.Columns(relation)
		outboxes := []*source.Outbox{{Table: &event.Table{}, FeatureTable: table}, {Table: &event.Table{}, FeatureTable: table}}
		for _, id := range []string{"1", "11"} {
			all = append(all, &movingFeature{id: id, columns: columns, outboxes: outboxes, place: "A"})
		}
	}
	return all
}

func (f *movingFeature) tuple() (row decoder.Tuple) {
	for _, text := range []string{f.id, fmt.Sprint(f.version), f.place} {
		row = append(row, decoder.Value{Kind: decoder.ValueText, Data: []byte(text)})
	}
	return row
}

func (f *movingFeature) moveTo(place string) *decoder.Message {
	old := f.tuple()
	f.version++
	f.place = place
	return &decoder.Message{Kind: decoder.KindUpdate, OldKind: decoder.OldFull, Old: old, New: f.tuple()}
}

// A transaction moves features several times. Its events and its changes each keep their order, and are mixed at random.
func TestEventsKeepTheirOrderAndGetThePlacesOfTheirVersion(t *testing.T) {
	budget := NewBudget(1 << 30)
	x := NewTxGeometry(budget)
	for seed := range uint64(200) {
		random, all := rand.New(rand.NewPCG(seed, 0)), movingFeatures()
		var out []Item
		var changes, events []func()
		var want []string
		published := map[string]string{} // the last place, by outbox and feature
		for n := range 16 {
			f := all[random.IntN(len(all))]
			change := f.moveTo(string(rune('A' + random.IntN(4))))
			changes = append(changes, func() { out = x.Change(out, f.columns, change) })

			r := &Row{Outbox: f.outboxes[random.IntN(2)]}
			r.Event.ID, r.Event.AggregateID, r.Event.Version = fmt.Append(nil, n), []byte(f.id), fmt.Append(nil, f.version)
			events = append(events, func() { out = x.Add(out, r) })

			key := fmt.Sprintf("%p %s", r.Outbox, f.id)
			previous, known := published[key]
			if !known {
				previous = "A"
			}
			if previous == f.place {
				previous = ""
			}
			published[key] = f.place
			want = append(want, fmt.Sprint(n, ":", previous, ">", f.place))
		}

		for len(changes)+len(events) > 0 {
			if next := []*[]func(){&changes, &events}[random.IntN(2)]; len(*next) > 0 {
				(*next)[0]()
				*next = (*next)[1:]
			}
		}

		var got []string
		for _, item := range x.End(out) {
			r := item.Row
			got = append(got, string(r.Event.ID)+":"+letterOf(r.Previous)+">"+letterOf(r.Geometry))
			budget.Add(-r.Pub.Size)
		}
		if !slices.Equal(got, want) || budget.Used() != 0 {
			t.Fatalf("seed %d: %d bytes stay in use, and the events are\n%v, want\n%v", seed, budget.Used(), got, want)
		}
	}
}

func letterOf(v *features.Version) string {
	if v == nil {
		return ""
	}
	return string(v.Geometry)
}
