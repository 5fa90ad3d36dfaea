package pipeline

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
)

// randomTx is a transaction with changes of features, events about them and other events, in random order.
type randomTx struct{ steps []func(featureReceiver) }

// featuresBefore are the features that exist when the transaction begins.
var featuresBefore = map[string]string{"a": "a 1 a0", "b": "b 1 b0"}

func newRandomTx(dice *rand.Rand) randomTx {
	var p randomTx
	now := maps.Clone(featuresBefore)
	version := map[string]int{"a": 1, "b": 1}
	full := dice.IntN(2) == 0
	for n := range 1 + dice.IntN(15) {
		id := string(rune('a' + dice.IntN(3)))
		was, is := now[id], ""
		switch dice.IntN(6) {
		case 0:
			p.steps = append(p.steps, func(s featureReceiver) { s.insert(outboxRelation(1, "outbox"), "o") })
			continue
		case 1, 2:
			of := fmt.Sprint(version[id] + dice.IntN(2)) // the change to the next version may follow
			p.steps = append(p.steps, func(s featureReceiver) { s.emit(id, of) })
			continue
		case 3:
			if was == "" {
				continue
			}
		default:
			version[id] += dice.IntN(2)
			is = fmt.Sprintf("%s %d %s%d", id, version[id], id, n/2)
		}
		now[id] = is
		p.steps = append(p.steps, func(s featureReceiver) { s.changeWithIdentity(was, is, full) })
	}
	return p
}

// changeWithIdentity is like change, with replica identity full or default.
func (s featureReceiver) changeWithIdentity(was, is string, full bool) {
	switch {
	case full:
		s.change(was, is)
	case is == "":
		s.handle(&decoder.Message{Kind: decoder.KindDelete, Relation: featuresRelation, Old: tuple(was[:1], "1", "A")})
	case was == "":
		s.handle(&decoder.Message{Kind: decoder.KindInsert, Relation: featuresRelation, New: feature(is)})
	default:
		s.handle(&decoder.Message{Kind: decoder.KindUpdate, Relation: featuresRelation, New: feature(is)})
	}
}

// receivedEvent is the content of an event and its outbox position.
type receivedEvent struct {
	text string
	at   event.Position
}

func newReceivedEvent(r *inflight.Row) receivedEvent {
	text := func(s *features.Version) string {
		if s == nil {
			return ""
		}
		return string(s.Geometry)
	}
	e := &r.Event
	return receivedEvent{fmt.Sprintf("%s of %s: %s %s %s, before %s", e.EventType, e.ID, e.AggregateID, e.Version, text(r.Geometry), text(r.Previous)), r.Pub.Position}
}

// eventsAfter returns the events after the outbox position done, as a session that begins there receives them.
func (p randomTx) eventsAfter(t *testing.T, done event.Position) (all []receivedEvent) {
	t.Helper()
	s := newFeatureReceiver(t)
	s.storedUpTo = done
	s.begin()
	for _, step := range p.steps {
		step(s)
	}
	s.commit()
	for _, it := range s.items() {
		if it.Row != nil {
			s.budget.Finish(it.Row.Pub.Size)
			all = append(all, newReceivedEvent(it.Row))
		}
	}
	if used := s.budget.Used(); used != 0 {
		t.Fatalf("%d bytes are still in use", used)
	}
	return all
}

// If a session begins in the middle of a transaction, the remaining events are the same as without the restart.
func TestRestartWithinATransactionYieldsTheSameEvents(t *testing.T) {
	for seed := range uint64(300) {
		p := newRandomTx(rand.New(rand.NewPCG(seed, 0)))
		all := p.eventsAfter(t, event.Position{})
		for i := range all {
			if i > 0 && all[i].at.Compare(all[i-1].at) <= 0 {
				t.Fatalf("seed %d: %s comes after %s", seed, all[i].at, all[i-1].at)
			}
			if rest := p.eventsAfter(t, all[i].at); !slices.Equal(rest, all[i+1:]) {
				t.Fatalf("seed %d: after %s\ngot  %v\nwant %v", seed, all[i].at, rest, all[i+1:])
			}
		}
	}
}
