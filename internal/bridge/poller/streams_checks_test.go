package poller

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkedStream is a stream whose only subject is its name, with what one process knows of it.
type checkedStream struct {
	*stepped
	*watchedStream
	stream *publish.Stream
}

func newCheckedStream(t *testing.T, conn *publish.Conn, name string) *checkedStream {
	t.Helper()
	c := &checkedStream{stepped: &stepped{T: t}, watchedStream: &watchedStream{conn: conn, key: streamKey("app", name)}}
	_, err := conn.JetStream().CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name}, MaxAge: time.Hour})
	c.must(err)
	c.reopen(name)
	c.must(c.check(t.Context(), c.stream, true))
	return c
}

// reopen opens the stream as a new session does.
func (c *checkedStream) reopen(name string) {
	c.Helper()
	var err error
	c.stream, err = c.watchedStream.conn.OpenStream(c.Context(), name, []string{name})
	c.must(err)
	c.checkedAt = time.Time{}
}

// store stores a message as another writer does.
func (c *checkedStream) store(id string) publish.Mark {
	c.Helper()
	ack, err := c.watchedStream.conn.JetStream().Publish(c.Context(), c.stream.Name, nil, jetstream.WithMsgID(id))
	c.must(err)
	return publish.Mark{Seq: ack.Sequence, MsgID: id}
}

// storeOwn stores a message as a batch does.
func (c *checkedStream) storeOwn(id string) {
	c.Helper()
	m := c.store(id)
	c.stream.Acknowledged(m, time.Now())
	c.acknowledged(m)
}

func (c *checkedStream) purge() {
	c.Helper()
	handle, err := c.watchedStream.conn.JetStream().Stream(c.Context(), c.stream.Name)
	c.must(err)
	c.must(handle.Purge(c.Context()))
}

func connectWithBucket(t *testing.T) *publish.Conn {
	t.Helper()
	conn, err := publish.Connect(t.Context(), publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	if _, err := conn.EnsureParkedBucket(t.Context(), 1, false); err != nil {
		t.Fatal(err)
	}
	return conn
}

// The rows of the purged messages are marked, so only the check of the next session can report them.
func TestTheNextSessionFindsAPurgeDuringTheFirstBatch(t *testing.T) {
	t.Parallel()
	conn := connectWithBucket(t)
	for name, endSession := range map[string]func(*checkedStream){
		"before_a_check": func(c *checkedStream) {
			c.store("of another writer")
		},
		"between_suspicion_and_confirmation": func(c *checkedStream) {
			c.storeOwn("second")
			for limit := 50 * time.Millisecond; c.verifier.Fingerprint().Seq == 0; limit *= 2 {
				ctx, cancel := context.WithTimeout(c.Context(), limit)
				err := c.check(ctx, c.stream, false)
				cancel()
				if err == nil {
					c.Fatal("the check has passed")
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCheckedStream(t, conn, name)
			c.storeOwn("first")
			c.purge()
			endSession(c)

			c.reopen(name)
			if err := c.check(t.Context(), c.stream, true); !errors.Is(err, publish.ErrPurged) {
				t.Errorf("got %v, want a purge", err)
			}
		})
	}
}

func TestAFullCheckVerifiesTheRecordOfAnotherInstance(t *testing.T) {
	t.Parallel()
	conn := connectWithBucket(t)
	// The stream has the messages a, b and c, and this instance knows b.
	for name, want := range map[string]struct {
		other streamRecord
		lost  bool
		knows string
	}{
		"later":                {other: streamRecord{Mark: publish.Mark{Seq: 3, MsgID: "c"}}, knows: "c"},
		"disputed_wrongly":     {other: streamRecord{Mark: publish.Mark{Seq: 1, MsgID: "a"}, Disputed: true}, knows: "b"},
		"disputed_with_reason": {other: streamRecord{Mark: publish.Mark{Seq: 1, MsgID: "x"}, Disputed: true}, lost: true, knows: "x"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCheckedStream(t, conn, name)
			c.store("a")
			c.storeOwn("b")
			c.store("c")
			_, err := c.key.Write(t.Context(), slotlock.None, conn, want.other, c.version)
			c.must(err)

			c.reopen(name)
			err = c.check(t.Context(), c.stream, true)
			if publish.IsLoss(err) != want.lost || c.own.Mark.MsgID != want.knows {
				t.Errorf("the check ends with %v, and knows %+v", err, c.own.Mark)
			}
			c.must(c.read(t.Context()))
			if c.stored.Disputed != want.lost {
				t.Errorf("the bucket has %+v", c.stored)
			}
		})
	}
}

// Here NATS has no record that the source was polled, as after it has lost everything.
func TestOnlyAUsedStreamThatIsGoneShowsAWipe(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	r := s.resources(bySequence)
	starter := &Starter{res: r}
	_, err := starter.streams.Load(t.Context(), r)
	s.must(err)
	w := starter.streams.byName["OUTBOX"]
	want := func(when string, cause, want error) {
		t.Helper()
		if err := starter.checkWipedAfter(t.Context(), cause); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", when, err, want)
		}
	}

	s.must(s.conn.JetStream().DeleteStream(t.Context(), "OUTBOX"))
	w.used = true
	want("after a loss", &publish.LostError{}, errorpolicy.ErrWiped)
	want("after a missing stream", jetstream.ErrStreamNotFound, errorpolicy.ErrWiped)
	want("after another error", errUnknownOutcome, nil)

	s.must(AcceptWiped(t.Context(), r.Source, s.conn, "OUTBOX"))
	want("after the loss was accepted", &publish.LostError{}, nil)

	// A bucket from before the acceptance must not bring the lost message back.
	lost := streamRecord{Mark: publish.Mark{Seq: 5, MsgID: "lost"}}
	_, err = w.key.Write(t.Context(), slotlock.None, s.conn, lost, w.version)
	s.must(err)
	cp, err := starter.streams.Load(t.Context(), r)
	s.must(err)
	if m := cp.Streams["OUTBOX"]; m.Seq != 0 {
		t.Errorf("the next session expects %+v", m)
	}
}
