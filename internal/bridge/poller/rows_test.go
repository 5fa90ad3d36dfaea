package poller

import (
	"hash/maphash"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestAnUpdateOfAnyPartMakesAnotherEvent(t *testing.T) {
	outbox := &table{seed: maphash.MakeSeed()}
	x := []byte("x")
	seen := map[uint64]bool{}
	for _, ev := range []event.Event{{}, {Key: x}, {AggregateType: x}, {AggregateID: x}, {EventType: x}, {Version: x}, {Payload: x}} {
		digest := outbox.digestOf(&row{Row: &inflight.Row{Event: ev}})
		if seen[digest] {
			t.Errorf("%+v has the digest of another event", ev)
		}
		seen[digest] = true
	}
}

func TestAnotherMappingExplainsNoOtherIdentity(t *testing.T) {
	for _, name := range []string{event.HeaderID, event.HeaderEventType, event.HeaderAggregateType, event.HeaderAggregateID, event.HeaderVersion} {
		own := &publish.Row{Msg: event.Message{Headers: []event.Header{{Name: "Tenant"}, {Name: name, Value: "1"}}}}
		same, err := isRemapped(t.Context(), nil, own, &publish.Message{Header: nats.Header{name: {"2"}}})
		if same || err != nil {
			t.Errorf("a message with another %s is the row's own: %t, %v", name, same, err)
		}
	}
}

func TestEachRecordOfADepartureKeepsItFromBeingRepeated(t *testing.T) {
	for name, r := range map[string]*row{
		"this batch":           {begun: true},
		"an interrupted batch": {departure: &publish.Message{}},
		"the parked entry":     {parked: &parking.Row{HasLeft: true}},
	} {
		if !r.hasLeft() {
			t.Errorf("%s does not show the departure", name)
		}
	}
	if (&row{parked: &parking.Row{}}).hasLeft() {
		t.Error("a parked row has left without a message")
	}
}

// The stream keeps one message of a subject, so the missing first row would displace those of its aggregate.
func TestStoredRowsAreSentAgainBehindARowThatDisplacesThem(t *testing.T) {
	m := &publish.Message{}
	p, b := batchOf(&row{aggregate: 1}, &row{aggregate: 2, message: m}, &row{aggregate: 1, message: m, departure: m})
	p.res.Metrics = metrics.New("s")
	b.Stream.MaxMsgsPerSubject = 1
	b.replacing = map[int64]bool{}

	p.sender.skipStored(b, b.rows[:1])
	p.sender.skipStored(b, b.rows[1:])

	if !b.rows[1].Pub.Done {
		t.Error("the row of another aggregate is sent again")
	}
	if b.rows[2].Pub.Done || b.rows[2].hasLeft() {
		t.Error("a message of the displaced row is not sent again")
	}
}

func TestOnlyTheNewestStateOfAParkedRowCounts(t *testing.T) {
	_, b := batchOf()
	b.sql.ByID = true
	known := parkedRows{rows: map[string]*parking.Row{}}
	for _, step := range []struct {
		state            parking.State
		revision         uint64
		releases, blocks bool
	}{
		{parking.Parked, 2, false, true},
		{parking.Released, 1, false, true},
		{parking.Waiting, 3, true, false},
		{parking.Parked, 4, false, true},
		{parking.Waiting, 3, false, true},
		{parking.Discarded, 5, true, false},
	} {
		releases := known.add(&parking.Row{Name: "a", Table: "public.outbox", Hash: 1, RowIdentity: 9, State: step.state, Revision: step.revision})
		blocks := known.blocked(b.table).has(&row{aggregate: 1, orderValue: lowest})
		if releases != step.releases || blocks != step.blocks {
			t.Errorf("%+v: got %t and %t", step, releases, blocks)
		}
	}
}
