package publish

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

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

func TestAnEarlierRetryOfAParkedRowIsItsOwnMessage(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	committedAt := func(at string) *Row {
		r := rowFor(s, "a", 1)
		r.Msg.Headers = append(r.Msg.Headers, event.Header{Name: event.HeaderCommittedAt, Value: at})
		return r
	}
	seq := put(t, c, committedAt("noon"))
	for name, row := range map[string]struct {
		committed string
		index     uint32
		same      bool
	}{"the same insert": {"noon", 0, true}, "another position": {"noon", 1, false}, "after a restore": {"night", 0, false}} {
		r := committedAt(row.committed)
		r.OutOfOrder, r.Msg.Body = true, []byte("corrected again")
		r.Position.Index += row.index
		if same, err := s.VerifyDuplicate(testContext(t), seq, r); err != nil || same != row.same {
			t.Errorf("%s: same is %v, %v", name, same, err)
		}
	}
}

func TestADuplicateOfAPurgedMessageIsNotStored(t *testing.T) {
	for perSubject, want := range map[int64]error{-1: ErrForgotten, 1: nil} { // that limit can have removed it
		ctx, c := testContext(t), connect(t, startServer(t, nil))
		stream, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"x.*"}, MaxMsgsPerSubject: perSubject})
		if err != nil {
			t.Fatal(err)
		}
		s, r := ensure(t, c, StreamConfig{Name: "S"}, "x.*"), testRow("a", 1)
		seq := put(t, c, r)
		if err := stream.Purge(ctx); err != nil {
			t.Fatal(err)
		}
		if same, err := s.VerifyDuplicate(ctx, seq, r); same != (want == nil) || !errors.Is(err, want) {
			t.Errorf("with %d messages a subject: %v, %v", perSubject, same, err)
		}
		s.SetLostUpTo(seq)
		if _, err := s.VerifyDuplicate(ctx, seq, r); !errors.Is(err, ErrForgotten) {
			t.Errorf("with %d messages a subject, and an accepted loss: %v", perSubject, err)
		}
	}
}

func TestWhenADuplicateOfAMessageThatIsGoneCountsAsStored(t *testing.T) {
	c, ctx := connect(t, startServer(t, nil)), testContext(t)
	for name, tc := range map[string]struct {
		config        jetstream.StreamConfig
		missing, want bool
	}{
		"consumed": {jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}, false, true},
		"missing":  {jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}, true, false},
		"expired":  {jetstream.StreamConfig{MaxAge: time.Minute, Duplicates: time.Minute}, false, true},
		"young":    {jetstream.StreamConfig{MaxAge: time.Hour, Duplicates: time.Minute}, false, false},
	} {
		tc.config.Name = name
		handle := must(c.js.CreateStream(ctx, tc.config))
		seq := putForeign(t, c, name)
		if err := handle.Purge(ctx); err != nil {
			t.Fatal(err)
		}

		same, err := must(c.OpenStream(ctx, name, nil)).VerifyDuplicate(ctx, seq, &Row{Missing: tc.missing})
		if same != tc.want || errors.Is(err, ErrForgotten) == tc.want {
			t.Errorf("%s: got %t, %v", name, same, err)
		}
	}
}

func TestTheLastEventIsTheNewestOfItsSourceWithAPosition(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	foreign, repaired := rowFor(s, "c", 3), rowFor(s, "b", 4)
	foreign.Msg.SetID("other/t/3")
	repaired.Msg.Headers = repaired.Msg.Headers[:3]
	for _, r := range []*Row{rowFor(s, "a", 1), rowFor(s, "b", 2), foreign, repaired} {
		put(t, c, r)
	}

	if last := must(c.LastEvent(testContext(t), "S", []string{"x.a", "x.b", "x.c"}, "src")); last == nil || last.Seq != 2 {
		t.Errorf("the last event is %+v", last)
	}
}
