package publish

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestEventsAreFoundUnderSubjectsThatTheBridgeDoesNotUse(t *testing.T) {
	c, ctx := connect(t, startServer(t, nil)), testContext(t)
	ensure(t, c, StreamConfig{Name: "S"}, "x.*", "theirs.>")
	s := ensure(t, c, StreamConfig{Name: "S"}, "y.*")
	seq := put(t, c, rowFor(s, "a", 1)) // under x.*, as if the server had mapped it
	putForeign(t, c, "theirs.b")
	if last, err := c.LastEvent(ctx, "S", []string{"y.*"}, "src"); err != nil || last == nil || last.Seq != seq {
		t.Errorf("the last event is %+v, %v", last, err)
	}
	for _, tail := range []struct {
		written  string
		messages uint64
		filtered bool
	}{{"x.*", searchAll, false}, {"x.*", searchAll + 1, true}, {"y.*", searchAll + 1, false}} {
		s.SetWritten([]string{tail.written}, seq)
		if from, err := s.forTail(ctx, tail.messages, "src"); err != nil || (from.filter != nil) != tail.filtered || s.filter != nil {
			t.Errorf("%+v is read from %v, %v", tail, from.filter, err)
		}
	}
}

func TestSubjectTellsEventsApartOnlyIfRowsChooseIt(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	seq := put(t, c, rowFor(s, "a", 1))
	edited := ensure(t, c, StreamConfig{Name: "S"}, "y.*")
	for name, row := range map[string]struct {
		change func(*Row)
		same   bool
	}{
		"same position":    {func(*Row) {}, true},
		"another position": {func(r *Row) { r.Position.Index++ }, false},
		"polled":           {func(r *Row) { r.Position = event.Position{} }, false},
		"polled, edited":   {func(r *Row) { r.Position, r.Stream = event.Position{}, edited }, true},
		"polled, derived":  {func(r *Row) { r.Position, r.DerivedSubject = event.Position{}, true }, true},
		"another body":     {func(r *Row) { r.Msg.Body, r.DerivedSubject = []byte("other"), true }, false},
	} {
		r := rowFor(s, "a", 1)
		r.Msg.Subject = "x.other"
		row.change(r)
		if same, err := r.Stream.VerifyDuplicate(testContext(t), seq, r); err != nil || same != row.same {
			t.Errorf("%s: same is %v, %v", name, same, err)
		}
	}
}
