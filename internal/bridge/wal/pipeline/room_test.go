package pipeline

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/router"
)

// movedRows returns a pipeline whose look-ups answer three geometries at a time, and the items of n events that each need two.
// The GeoJSON of a geometry is its own text.
func movedRows(t *testing.T, n int) (*testPipeline, []inflight.Item) {
	t.Helper()
	l, s := newTestPipeline(t), newFeatureReceiver(t)
	o := s.outboxes["public.events"]
	var err error
	if o.Route, err = router.New(router.Config{Source: "app", Table: o.Table, Subject: "outbox.{feature_id}", H3Resolution: 8}); err != nil {
		t.Fatal(err)
	}
	o.Stream = l.outboxes["public.outbox"].Stream

	l.testReceiver = s.testReceiver
	l.transformer = newTestTransformer(s.testReceiver, l.out)
	l.transformer.Builder.LookUp = func(_ context.Context, batch []*lookup.Row) (int, error) {
		batch = batch[:min(len(batch), 3)]
		for _, r := range batch {
			r.Feature.Status, r.Feature.JSON = geometry.StatusOK, fmt.Appendf(nil, "%q", r.Geometry)
		}
		return len(batch), nil
	}

	for i := range n {
		l.begin()
		s.change(fmt.Sprintf("%d 1 old%[1]d", i), fmt.Sprintf("%d 2 new%[1]d", i))
		s.emit(fmt.Sprint(i), "2")
		l.commit()
	}
	return l, l.items()
}

// passAll lets the transformer pass items on, and then all that are in its queue.
func (l *testPipeline) passAll(items []inflight.Item) {
	l.t.Helper()
	for ; len(items) > 0; items = l.transformer.in.Take(nil) {
		if err := l.transformer.pass(l.t.Context(), items); err != nil {
			l.t.Fatal(err)
		}
	}
}

func TestTheRestOfALookupJoinsTheRowsThatArriveMeanwhile(t *testing.T) {
	l, items := movedRows(t, 9)
	first, later := items[:8], items[8:]
	answerSome := l.transformer.Builder.LookUp
	var asked []int
	l.transformer.Builder.LookUp = func(ctx context.Context, batch []*lookup.Row) (int, error) {
		asked = append(asked, len(batch))
		l.transformer.in.Put(later...)
		later = nil
		return answerSome(ctx, batch)
	}
	l.passAll(first)

	// The first two look-ups answer two rows. The third has the other two, and the five later ones.
	if len(asked) < 3 || asked[2] != 2*(2+5) {
		t.Errorf("the look-ups have asked for %v geometries", asked)
	}
	order := ""
	for _, it := range l.out.Take(nil) {
		if it.Row == nil {
			order += ","
		} else {
			order += string(it.Row.Event.AggregateID)
		}
	}
	if order != "0,1,2,3,4,5,6,7,8," {
		t.Errorf("rows and milestones have passed as %q", order)
	}
}

func TestRowsBeyondOneLookupKeepTheirOrderAndBothGeometries(t *testing.T) {
	const rows = 9
	l, items := movedRows(t, rows)
	l.passAll(items)

	passed := l.out.Take(nil)
	if len(passed) != 2*rows {
		t.Fatalf("%d items for %d rows and their milestones", len(passed), rows)
	}
	for i := range rows {
		body := string(passed[2*i].Row.Pub.Msg.Body)
		if !strings.Contains(body, fmt.Sprintf(`"new%d"`, i)) || !strings.Contains(body, fmt.Sprintf(`"old%d"`, i)) {
			t.Errorf("row %d has the body %s", i, body)
		}
	}
}

func TestLateRowsWaitForRoomBehindTheirOwnKind(t *testing.T) {
	l, items := movedRows(t, 5)
	s := &Session{Resources: &instance.Resources{}, budget: l.budget}
	l.budget.Add(l.budget.Limit)
	for i := range 5 {
		r := items[2*i].Row
		r.Pub.OutOfOrder, r.Parked = true, i == 4
		l.transformer.outOfOrder.Put(inflight.Item{Row: r})
	}

	wantPassed := func(want string) []inflight.Item {
		t.Helper()
		err := l.transformer.passOutOfOrder(t.Context())
		passed, got := l.out.Take(nil), ""
		for _, it := range passed {
			got += string(it.Row.Event.AggregateID)
		}
		if got != want || err != nil {
			t.Fatalf("the features %q have passed, want %q: %v", got, want, err)
		}
		return passed
	}

	passed := wantPassed("401")
	s.FinishRow(passed[1].Row)
	wantPassed("")
	s.FinishRow(passed[2].Row)
	wantPassed("23")
}
