package poller

import (
	"context"
	"errors"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestWhichErrorsEndOnlyTheBatch(t *testing.T) {
	for err, want := range map[error]bool{errStreamFull: true, errAtomicRefused: true, errTimeIsUp: true, errUnknownOutcome: false} {
		if got := endsEarly(err); got != want {
			t.Errorf("%v: got %t", err, got)
		}
	}
}

func TestARowHasAnAggregateOnlyWithTypeAndID(t *testing.T) {
	name := []byte("a")
	for _, c := range []struct {
		typ, id []byte
		want    bool
	}{{name, name, true}, {nil, name, false}, {name, nil, false}} {
		_, b := batchOf(&row{})
		b.rows[0].Event.AggregateType, b.rows[0].Event.AggregateID = c.typ, c.id
		if got := b.rows[0].hasAggregate(); got != c.want {
			t.Errorf("type %q and id %q: got %t", c.typ, c.id, got)
		}
	}
}

func TestADepartureIsSentUnlessItIsStored(t *testing.T) {
	for name, c := range map[string]struct {
		departure            *publish.Message
		moved, sent, skipped bool
	}{
		"a moved feature":                           {moved: true},
		"this batch has stored the departure":       {moved: true, sent: true, skipped: true},
		"an interrupted batch has stored it":        {moved: true, departure: &publish.Message{}, skipped: true},
		"the row has no departure to skip any more": {departure: &publish.Message{}},
	} {
		p, b := batchOf(&row{departure: c.departure})
		p.parked.rows = map[string]*parking.Row{}
		p.sender.waiting = map[int64]bool{0: true} // so that the row needs no publisher
		r := b.rows[0]
		r.Pub.Begun = c.sent
		if c.moved {
			r.Pub.First = &event.Message{}
		}
		if err := p.sender.enqueue(t.Context(), b, 0, 1); err != nil || r.Pub.Begun != c.skipped {
			t.Errorf("%s: the departure is skipped: %t; error %v", name, r.Pub.Begun, err)
		}
	}
}

func TestARefusalThatIsNotTheRowsFaultEndsTheSession(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open(bySequence)
	s.insert("a", 1)
	s.batch(p, 100)
	if !p.tables[0].refusedAt.IsZero() {
		t.Error("nothing was refused, and the next batch may not be atomic")
	}

	stream, err := s.conn.JetStream().Stream(t.Context(), "OUTBOX")
	s.must(err)
	sealed := stream.CachedInfo().Config
	sealed.Sealed = true
	_, err = s.conn.JetStream().UpdateStream(t.Context(), sealed)
	s.must(err)

	s.insert("a", 1)
	if _, _, err := p.chores.poll(t.Context(), p.tables[0]); err == nil || len(s.pending()) != 1 || len(p.parked.rows) != 0 {
		t.Errorf("the batch ends with %v, and leaves the rows %v pending and %d parked", err, s.pending(), len(p.parked.rows))
	}
}

func TestALossOutweighsOtherFailuresOfABatch(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open(bySequence)
	stream, loss := p.streams.byName["OUTBOX"], lostAfter("OUTBOX", 0, 7)
	s.insert("a", 1)
	s.batch(p, 100)
	s.insert("a", 1)
	b := s.beginBatchByHand(p)

	if err := p.sender.lossOr(t.Context(), b, errUnknownOutcome); !errors.Is(err, errUnknownOutcome) {
		t.Errorf("the stream is intact, and the batch ends with %v", err)
	}

	p.sender.batch = b
	err := p.sender.whileLocked(t.Context(), b.Stream, ping, func(ctx context.Context) error {
		s.must(p.sender.sendRows(ctx, b))
		return loss
	})
	if !errors.Is(err, loss) || stream.own.Mark.Seq != 1 {
		t.Errorf("the batch ends with %v, and the evidence of the loss has moved to sequence %d", err, stream.own.Mark.Seq)
	}

	s.must(s.conn.JetStream().DeleteStream(t.Context(), "OUTBOX"))
	if err := p.sender.lossOr(t.Context(), b, loss); !errors.Is(err, loss) {
		t.Errorf("the first loss is replaced by %v", err)
	}

	err = p.sender.whileLocked(t.Context(), b.Stream, ping, func(ctx context.Context) error {
		s.must(p.db.withSQL(ctx, func() error { return p.db.Close(ctx) }))
		<-ctx.Done()
		return loss
	})
	if !errors.Is(err, loss) {
		t.Errorf("the locks are lost too, and the batch ends with %v", err)
	}
}
