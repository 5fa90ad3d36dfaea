package inflight

import (
	"context"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/router"
)

func TestAMessageSharesThePayloadOnlyWhileItIsItsBody(t *testing.T) {
	route := func(kind event.Kind) (*event.Table, *router.Route) {
		table := &event.Table{Name: "public.outbox", Kind: kind, Collection: "piers"}
		r, err := router.New(router.Config{Source: "app", Table: table, Subject: "outbox"})
		if err != nil {
			t.Fatal(err)
		}
		return table, r
	}
	events, plain := route(event.KindEvent)
	features, spatial := route(event.KindFeature)
	const text = `{"note": "long enough to hold the beginning of a feature's message"}`
	payload, pool := []byte(text), new(Pool)
	for _, reuse := range []func(*Row){func(*Row) {}, pool.Put} {
		r := new(Pool).Get()
		r.Event = event.Event{Table: events, Payload: payload}
		if err := r.fill(plain, nil); err != nil || string(r.Pub.Msg.Body) != text || &r.Pub.Msg.Body[0] != &payload[0] {
			t.Fatalf("the body is %q: %v", r.Pub.Msg.Body, err)
		}
		reuse(r)
		r.Event = event.Event{Table: features}
		if err := r.fill(spatial, nil); err != nil || string(payload) != text {
			t.Fatalf("the next message has made the payload %q: %v", payload, err)
		}
	}
}

func TestMessagesDoNotDependOnWhereALookUpEnds(t *testing.T) {
	p, alone := newPiers(t, true, true), newPiers(t, true, true)
	random := rand.New(rand.NewPCG(1, 0))
	lookUp := p.builder.LookUp
	p.builder.Parks = true
	p.builder.LookUp = func(ctx context.Context, rows []*lookup.Row) (int, error) {
		return lookUp(ctx, rows[:1+random.IntN(len(rows))])
	}
	place := func() string { return []string{"zero", "berlin", "-"}[random.IntN(3)] }

	for range 40 {
		var rows, want []*Row
		for range 6 {
			kind := []string{"I", "UO", "UO", "U", "DO", "T"}[random.IntN(6)]
			change := p.reader.Read(pierChange(kind, "1 a "+place(), "1 b "+place()))[0]
			r, _ := alone.build(t, ChangeRecord(alone.outbox, change, pierOrigin))
			want = append(want, r)
			rows = append(rows, p.pool.Row(ChangeRecord(p.outbox, change, pierOrigin)))
		}

		noError(t, p.builder.Build(t.Context(), rows))
		for i, r := range rows {
			if !reflect.DeepEqual(r.Pub.Msg, want[i].Pub.Msg) || !reflect.DeepEqual(r.Pub.First, want[i].Pub.First) {
				t.Fatalf("got %s and %s, want %s and %s", r.Pub.First, r.Pub.Msg, want[i].Pub.First, want[i].Pub.Msg)
			}
			p.pool.Put(r)
		}
	}
}
