package publish

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestDeprecatedCheckpointFieldsAreSavedAndLoaded(t *testing.T) {
	ctx, c := testContext(t), connect(t, startServer(t, nil))
	k, _ := openCheckpoints(t, c)
	at := func(n uint64) event.Position { return event.Position{Timeline: 1, Commit: 7, Index: uint32(n)} }
	old := func(cp *Checkpoint, n uint64) {
		cp.W, cp.Witnesses, cp.OtherHistory = at(n), map[string]Witness{"S": {Seq: n}}, map[string]uint64{"S": n}
	}
	current := func(cp *Checkpoint, n uint64) {
		cp.Position, cp.Fingerprints, cp.ForeignUpTo = at(n), map[string]Fingerprint{"S": {Seq: n}}, map[string]uint64{"S": n}
	}
	inPlace := func(cp *Checkpoint, n uint64) {
		cp.W, cp.Witnesses["S"], cp.OtherHistory["S"] = at(n), Witness{Seq: n}, n
	}
	cp := &Checkpoint{Source: "app.prod", Floor: at(99)}
	for i, set := range []func(*Checkpoint, uint64){old, current, old, inPlace} {
		n, before := uint64(i+1), *cp
		if set(cp, n); !before.Behind(cp) || cp.Newest("S") != n {
			t.Errorf("step %d: Behind or Newest ignores the change", n)
		}
		err := k.Save(ctx, cp)
		if err != nil {
			t.Fatal(err)
		}
		if cp, err = c.Peek(ctx, "app.prod"); err != nil {
			t.Fatal(err)
		}
		want := &Checkpoint{Source: "app.prod", Floor: at(99), agreed: cp.agreed}
		old(want, n)
		if current(want, n); !reflect.DeepEqual(cp, want) {
			t.Errorf("step %d: loaded %+v, want %+v", n, cp, want)
		}
	}
	if cp.Fingerprints, cp.OtherHistory = nil, nil; cp.Normalized().Witnesses != nil || cp.Normalized().ForeignUpTo != nil {
		t.Error("a cleared field came back from its other name")
	}
	if cp.W, cp.Position = at(8), at(9); k.Save(ctx, cp) == nil {
		t.Error("two different positions were saved")
	}
	other, loaded := openCheckpoints(t, c)
	if err := other.Save(ctx, loaded); err != nil {
		t.Fatal(err)
	}
	if _, ok := errors.AsType[*StolenError](k.Save(ctx, loaded)); !ok {
		t.Error("a second writer is no StolenError")
	}
}

func TestDeprecatedReadersFindTheSourcesMessages(t *testing.T) {
	ctx, c := testContext(t), connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	beyond := func(p event.Position) bool { return p.Index > 1 }
	if seq, err := c.Before(ctx, s, "src", beyond); seq != 0 || err != nil {
		t.Errorf("Before in an empty stream: %d, %v", seq, err)
	}
	put(t, c, testRow("a", 1))
	putForeign(t, c, "x.a")
	r := testRow("b", 2)
	r.Msg.SetID("src/t/2@5;replay=r;left")
	r.Msg.Headers = append(r.Msg.Headers, event.Header{Name: event.HeaderLate, Value: "replay"})
	put(t, c, r)

	if seq, err := c.Before(ctx, s, "src", beyond); seq != 2 || err != nil {
		t.Errorf("Before: %d, %v", seq, err)
	}
	if found, state, err := c.Find(ctx, "S", "x.*", r.Msg.ID, 0); err != nil || len(found) != 1 || found[0].Seq != 3 || state.Last != 3 {
		t.Errorf("Find: %+v, %+v, %v", found, state, err)
	}
	var events []Event
	err := c.ReadEvents(ctx, s, 0, "src", beyond, func(e Event) { events = append(events, e) })
	if err != nil || !slices.Equal(events, []Event{{Stream: "S", Seq: 3, Subject: "x.b", MsgID: r.Msg.ID, Position: r.Position.String()}}) {
		t.Errorf("ReadEvents: %+v, %v", events, err)
	}
	var got []any
	stop := errors.New("stop")
	err = c.ReadMessages(ctx, s, 1, 3, "src", func(m *Message) error {
		got = []any{m.Table, m.AggregateType, m.AggregateID, m.Late, m.Run, m.Left, m.StoredAt.IsZero()}
		return stop
	})
	if !errors.Is(err, stop) || !slices.Equal(got, []any{"t", "a", "b", "replay", "r", true, false}) {
		t.Errorf("ReadMessages: %v, %v", got, err)
	}
	s.KnowExactly(3)
	if tail, err := c.ReadTail(ctx, s, 0, "src"); err != nil || tail.Count != 2 || !tail.Newest.IsZero() {
		t.Errorf("ReadTail: %+v, %v", tail, err)
	}
	if !slices.Equal(s.Own(), []string{"x.*"}) {
		t.Errorf("Own: %q", s.Own())
	}
}

func TestDeprecatedChecksNoticeALoss(t *testing.T) {
	ctx, c := testContext(t), connect(t, startServer(t, nil))
	s, r := ensure(t, c, StreamConfig{Name: "S"}, "x.*"), testRow("a", 1)
	mark, w := Mark{Seq: put(t, c, r), MsgID: r.Msg.ID}, s.Watch(Witness{})
	if err := errors.Join(w.Look(ctx, mark), w.Glance(ctx, mark), c.VerifyMark(ctx, s, mark)); err != nil || w.Witness().Seq != 1 {
		t.Fatalf("witness %+v, %v", w.Witness(), err)
	}
	mark.Seq++
	for i, err := range []error{w.Look(ctx, mark), w.Glance(ctx, mark), c.VerifyMark(ctx, s, mark)} {
		if _, ok := errors.AsType[*LostError](err); !ok {
			t.Errorf("check %d: %v", i, err)
		}
	}
	s.KnowLost(mark.Seq)
	if _, err := c.VerifyDuplicate(ctx, s, mark.Seq, r); !errors.Is(err, ErrForgotten) {
		t.Errorf("duplicate of a lost message: %v", err)
	}
}

func TestDeprecatedVerifyDuplicateComparesPositions(t *testing.T) {
	ctx, c := testContext(t), connect(t, startServer(t, nil))
	s, r, other := ensure(t, c, StreamConfig{Name: "S"}, "x.*"), testRow("a", 1), testRow("a", 2)
	seq := put(t, c, r)
	r.Msg.Body = []byte("looked up again")
	other.Msg.SetID(r.Msg.ID)
	for row, want := range map[*Row]bool{r: true, other: false} {
		if same, err := c.VerifyDuplicate(ctx, s, seq, row); same != want || err != nil {
			t.Errorf("row at %s: same %v, %v", row.Position, same, err)
		}
	}
}
