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

func (f *movingFeature) eventAt(version int) *Row {
	return &Row{Outbox: f.outboxes[0], Event: event.Event{AggregateID: []byte(f.id), Version: fmt.Append(nil, version)}}
}

// Some events await the same version or one that never comes, some are stored already, and some belong to another outbox.
func TestWaitingEventsKeepTheirOrderAndNeverFillTheBudget(t *testing.T) {
	budget := NewBudget(24 * rowOverhead)
	x := NewTxGeometry(budget)
	for seed := range uint64(50) {
		random, all := rand.New(rand.NewPCG(seed, 0)), movingFeatures()
		var want []*Row
		receive := func(out []Item) {
			for _, item := range out {
				r := item.Row
				wrongPlace := r.Geometry != nil && letterOf(r.Geometry) != string(r.Event.Version)
				if r != want[0] || r.Awaits != "" || wrongPlace {
					t.Fatalf("seed %d: got %+v, want %+v", seed, r, want[0])
				}
				want = want[1:]
				budget.Add(-r.Pub.Size)
			}
			if budget.Used() > budget.Limit/2 {
				t.Fatalf("seed %d: %d bytes wait", seed, budget.Used())
			}
		}

		for range 100 {
			f := all[random.IntN(2)]
			r := f.eventAt(f.version + random.IntN(3))
			switch random.IntN(8) {
			case 0:
				receive(x.Change(nil, f.columns, f.moveTo(fmt.Sprint(f.version+1))))
			case 1:
				r.Outbox = &source.Outbox{}
			case 2:
				r.Pub.Done = true
			}
			if !r.Pub.Done {
				want = append(want, r)
			}
			receive(x.Add(nil, r))
		}

		receive(x.End(nil))
		if len(want) > 0 || budget.Used() != 0 {
			t.Fatalf("seed %d: %d events and %d bytes are left", seed, len(want), budget.Used())
		}
	}
}

func TestPreviousPlaceFollowsStoredEventsAndUnreadChanges(t *testing.T) {
	for missed, want := range map[bool]string{false: "B>C >C ", true: ">C >C "} {
		x, f := NewTxGeometry(NewBudget(1<<30)), movingFeatures()[0]
		stored := f.eventAt(1)
		stored.Pub.Done = true
		out := x.Add(nil, stored)
		out = x.Change(out, f.columns, f.moveTo("B"))
		if missed {
			f.moveTo("X")
			out = x.Missed(out)
		}
		out = x.Add(out, f.eventAt(f.version+1))
		out = x.Add(out, f.eventAt(f.version+1))

		got := ""
		for _, item := range x.Change(out, f.columns, f.moveTo("C")) {
			got += letterOf(item.Row.Previous) + ">" + letterOf(item.Row.Geometry) + " "
		}
		if got != want {
			t.Errorf("missed %t: got %q, want %q", missed, got, want)
		}
	}
}
