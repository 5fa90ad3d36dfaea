package publish

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// verifiedStream creates a stream with ten rows, two of each of five aggregates, and a Verifier that has seen them.
func verifiedStream(t *testing.T, cfg jetstream.StreamConfig) (*Conn, *Verifier, Mark) {
	t.Helper()
	c := connect(t, startServer(t, nil))
	cfg.Name, cfg.Subjects = "S", []string{"x.>"}
	if _, err := c.JetStream().CreateStream(testContext(t), cfg); err != nil {
		t.Fatal(err)
	}
	s, err := c.OpenStream(testContext(t), "S", []string{"x.*"})
	if err != nil {
		t.Fatal(err)
	}
	var m Mark
	for n := 1; n <= 10; n++ {
		r := rowFor(s, fmt.Sprint("a", n%5), n)
		r.Msg.Subject = fmt.Sprint("x.a", n%5)
		m = Mark{Seq: put(t, c, r), MsgID: r.Msg.ID}
	}
	w := s.NewVerifier(Fingerprint{})
	if err := w.Check(testContext(t), m); err != nil {
		t.Fatal(err)
	}
	return c, w, m
}

func TestLossIsReportedWithItsRange(t *testing.T) {
	refill := func(ctx context.Context, c *Conn, n int) {
		for i := range n {
			_, _ = c.JetStream().Publish(ctx, fmt.Sprint("x.a", i), []byte("theirs"))
		}
	}
	recreate := func(ctx context.Context, c *Conn) {
		_ = c.JetStream().DeleteStream(ctx, "S")
		_, _ = c.JetStream().CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"x.>"}, MaxMsgsPerSubject: 1})
	}
	for _, tc := range []struct {
		name     string
		cfg      jetstream.StreamConfig
		do       func(ctx context.Context, c *Conn, s jetstream.Stream) error
		from, to uint64
	}{
		{"deleted", jetstream.StreamConfig{}, func(ctx context.Context, c *Conn, _ jetstream.Stream) error {
			return c.JetStream().DeleteStream(ctx, "S")
		}, 1, 10},
		{"recreated", jetstream.StreamConfig{}, func(ctx context.Context, c *Conn, _ jetstream.Stream) error { recreate(ctx, c); return nil }, 1, 10},
		{"recreated and refilled to the mark", jetstream.StreamConfig{}, func(ctx context.Context, c *Conn, _ jetstream.Stream) error {
			recreate(ctx, c)
			refill(ctx, c, 10)
			return nil
		}, 1, 10},
		{"recreated, refilled past the mark, the mark itself replaced", jetstream.StreamConfig{}, func(ctx context.Context, c *Conn, _ jetstream.Stream) error {
			recreate(ctx, c)
			refill(ctx, c, 10)
			refill(ctx, c, 10)
			return nil
		}, 1, 10},
		// Servers before 2.10 do not report their time: with a MaxAge below clockSlack, purged messages would pass for expired.
		{"purged", jetstream.StreamConfig{MaxAge: 24 * time.Hour}, func(ctx context.Context, _ *Conn, s jetstream.Stream) error { return s.Purge(ctx) }, 1, 10},
		{"purged, and other clients publish", jetstream.StreamConfig{}, func(ctx context.Context, c *Conn, s jetstream.Stream) error {
			err := s.Purge(ctx)
			refill(ctx, c, 3)
			return err
		}, 1, 10},
		{"purged with limits that leave one", jetstream.StreamConfig{MaxMsgsPerSubject: 1, Discard: jetstream.DiscardOld, MaxMsgs: 100}, func(ctx context.Context, _ *Conn, s jetstream.Stream) error { return s.Purge(ctx) }, 6, 10},
	} {
		for _, check := range []string{"check", "quick check", "check of the next process"} {
			t.Run(tc.name+"/"+check, func(t *testing.T) {
				c, w, m := verifiedStream(t, tc.cfg)
				ctx := testContext(t)
				s, err := c.JetStream().Stream(ctx, "S")
				if err != nil {
					t.Fatal(err)
				}
				if err := tc.do(ctx, c, s); err != nil {
					t.Fatal(err)
				}
				switch check {
				case "check":
					err = w.Check(ctx, m)
				case "quick check":
					err = w.QuickCheck(ctx, m)
				default:
					err = w.stream.NewVerifier(w.Fingerprint()).Check(ctx, m)
				}
				var lost *LostError
				if !errors.As(err, &lost) || lost.From != tc.from || lost.To != tc.to || lost.Hint() == "" || lost.After.IsZero() {
					t.Fatalf("got %v, want %d to %d", err, tc.from, tc.to)
				}
				if errors.Is(err, ErrPurged) != strings.HasPrefix(tc.name, "purged") {
					t.Errorf("marked as a purge: %t", errors.Is(err, ErrPurged))
				}
				t.Log(err)
			})
		}
	}
}

// Messages that a stream removes because of its configuration, or after they were consumed, are not lost. Neither is a single
// message that was deleted by hand.
func TestExpiredOrConsumedMessagesAreNotLost(t *testing.T) {
	edit := func(change func(*jetstream.StreamConfig)) func(*testing.T, *Conn, jetstream.Stream) {
		return func(t *testing.T, c *Conn, s jetstream.Stream) {
			cfg := s.CachedInfo().Config
			change(&cfg)
			if _, err := c.JetStream().UpdateStream(testContext(t), cfg); err != nil {
				t.Fatal(err)
			}
		}
	}
	awaitEmpty := func(t *testing.T, s jetstream.Stream) {
		testkit.Eventually(t, 10*time.Second, func() bool {
			info, err := s.Info(testContext(t))
			if err != nil {
				t.Fatal(err)
			}
			return info.State.Msgs == 0
		}, "the stream is empty")
	}
	for _, tc := range []struct {
		name string
		cfg  jetstream.StreamConfig
		do   func(*testing.T, *Conn, jetstream.Stream)
	}{
		{"nothing", jetstream.StreamConfig{}, func(*testing.T, *Conn, jetstream.Stream) {}},
		{"age", jetstream.StreamConfig{MaxAge: 300 * time.Millisecond, Duplicates: 100 * time.Millisecond}, func(t *testing.T, _ *Conn, s jetstream.Stream) { awaitEmpty(t, s) }},
		{"an age limit set later", jetstream.StreamConfig{}, func(t *testing.T, c *Conn, s jetstream.Stream) {
			edit(func(c *jetstream.StreamConfig) { c.MaxAge, c.Duplicates = 300*time.Millisecond, 100*time.Millisecond })(t, c, s)
			awaitEmpty(t, s)
		}},
		{"message limit", jetstream.StreamConfig{MaxMsgs: 10}, func(t *testing.T, c *Conn, _ jetstream.Stream) {
			for i := range 30 {
				putForeign(t, c, fmt.Sprint("x.f", i))
			}
		}},
		{"message limit lowered", jetstream.StreamConfig{MaxMsgs: 10}, edit(func(c *jetstream.StreamConfig) { c.MaxMsgs = 1 })},
		{"message limit lifted afterwards", jetstream.StreamConfig{MaxMsgs: 10}, func(t *testing.T, c *Conn, s jetstream.Stream) {
			for i := range 30 {
				putForeign(t, c, fmt.Sprint("x.f", i))
			}
			edit(func(c *jetstream.StreamConfig) { c.MaxMsgs = -1 })(t, c, s)
		}},
		{"bytes", jetstream.StreamConfig{MaxBytes: 4096}, func(t *testing.T, c *Conn, _ jetstream.Stream) {
			for i := range 100 {
				putForeign(t, c, fmt.Sprint("x.f", i))
			}
		}},
		{"newer messages of the same subject", jetstream.StreamConfig{MaxMsgsPerSubject: 1}, func(t *testing.T, c *Conn, _ jetstream.Stream) {
			for i := range 5 {
				putForeign(t, c, fmt.Sprint("x.a", i))
			}
		}},
		{"consumed", jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}, func(t *testing.T, c *Conn, s jetstream.Stream) {
			cons, err := s.CreateConsumer(testContext(t), jetstream.ConsumerConfig{Durable: "d", AckPolicy: jetstream.AckExplicitPolicy})
			if err != nil {
				t.Fatal(err)
			}
			batch, err := cons.Fetch(10)
			if err != nil {
				t.Fatal(err)
			}
			for m := range batch.Messages() {
				if err := m.DoubleAck(testContext(t)); err != nil {
					t.Fatal(err)
				}
			}
			awaitEmpty(t, s)
		}},
		{"no interest", jetstream.StreamConfig{Retention: jetstream.InterestPolicy}, func(*testing.T, *Conn, jetstream.Stream) {}},
		{"last message deleted", jetstream.StreamConfig{}, func(t *testing.T, _ *Conn, s jetstream.Stream) {
			if err := s.DeleteMsg(testContext(t), 10); err != nil {
				t.Fatal(err)
			}
		}},
		{"first message deleted", jetstream.StreamConfig{}, func(t *testing.T, _ *Conn, s jetstream.Stream) {
			if err := s.DeleteMsg(testContext(t), 1); err != nil {
				t.Fatal(err)
			}
		}},
		{"subject added", jetstream.StreamConfig{}, edit(func(c *jetstream.StreamConfig) { c.Subjects = append(c.Subjects, "y.>") })},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, w, m := verifiedStream(t, tc.cfg)
			ctx := testContext(t)
			s, err := c.JetStream().Stream(ctx, "S")
			if err != nil {
				t.Fatal(err)
			}
			fingerprint := w.Fingerprint()
			tc.do(t, c, s)
			if err := w.QuickCheck(ctx, m); err != nil {
				t.Errorf("quick check: %v", err)
			}
			for range 2 {
				if err := w.Check(ctx, m); err != nil {
					t.Errorf("check: %v", err)
				}
			}
			if err := w.stream.NewVerifier(fingerprint).Check(ctx, m); err != nil {
				t.Errorf("check of the next process: %v", err)
			}
			if err := w.stream.NewVerifier(Fingerprint{}).Check(ctx, m); err != nil {
				t.Errorf("check without a fingerprint: %v", err)
			}
		})
	}
}

// TestCompletelyRestoredStreamIsNoLoss creates the stream again with the same messages.
func TestCompletelyRestoredStreamIsNoLoss(t *testing.T) {
	c, w, m := verifiedStream(t, jetstream.StreamConfig{})
	ctx := testContext(t)
	var backup []*Message
	for stored, err := range w.stream.Read(ctx, 0, m.Seq) {
		if err != nil {
			t.Fatal(err)
		}
		backup = append(backup, stored)
	}
	if err := c.JetStream().DeleteStream(ctx, "S"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.JetStream().CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"x.>"}}); err != nil {
		t.Fatal(err)
	}
	for _, stored := range backup {
		if _, err := c.JetStream().PublishMsg(ctx, &nats.Msg{Subject: stored.Subject, Header: stored.Header}); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if err := w.Check(ctx, m); err != nil {
			t.Fatal(err)
		}
	}
}

// A message that a limit has removed stays explained after the limit is lifted. The old limit does not explain a later purge.
func TestLiftedLimitIsNoPurgeAndHidesNone(t *testing.T) {
	for _, tc := range []struct {
		name    string
		limit   func(*jetstream.StreamConfig)
		foreign int // messages of other clients that displace ours
	}{
		{"age", func(c *jetstream.StreamConfig) { c.MaxAge, c.Duplicates = 100*time.Millisecond, 100*time.Millisecond }, 0},
		{"messages", func(c *jetstream.StreamConfig) { c.MaxMsgs = 1 }, 1},
		{"messages per subject", func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = 1 }, 10}, // on 2.9, each displaces only one
		{"retention", func(c *jetstream.StreamConfig) { c.Retention = jetstream.InterestPolicy }, 0},
	} {
		for _, variant := range []string{"seen before its removal", "never seen", "restarts", "others publish after the purge"} {
			t.Run(tc.name+"/"+variant, func(t *testing.T) {
				c, w, m := verifiedStream(t, jetstream.StreamConfig{})
				ctx := testContext(t)
				must := func(step string, err error) {
					t.Helper()
					if err != nil {
						t.Fatalf("%s: %v", step, err)
					}
				}
				check := func(step string) {
					t.Helper()
					for range 3 {
						if variant == "restarts" {
							w = w.stream.NewVerifier(w.Fingerprint())
						}
						must(step, w.Check(ctx, m))
						must(step, w.QuickCheck(ctx, m))
					}
				}
				publish := func(n int) {
					r := rowFor(w.stream, "a0", n)
					r.Msg.Subject = "x.a0"
					m = Mark{Seq: put(t, c, r), MsgID: r.Msg.ID}
				}
				s, err := c.JetStream().Stream(ctx, "S")
				must("open", err)
				unlimited := s.CachedInfo().Config
				limited := unlimited
				tc.limit(&limited)
				_, err = c.JetStream().UpdateStream(ctx, limited)
				must("set the limit", err)
				if variant == "never seen" || limited.Retention == jetstream.InterestPolicy {
					publish(11)
				}
				for i := range tc.foreign {
					putForeign(t, c, fmt.Sprint("x.a", i%5))
				}
				for s.CachedInfo().State.FirstSeq <= m.Seq {
					_, err = s.Info(ctx)
					must("wait for the removal", err)
				}
				check("with the limit")
				_, err = c.JetStream().UpdateStream(ctx, unlimited)
				must("lift the limit", err)
				check("without the limit")

				publish(12)
				must("purge", s.Purge(ctx))
				if variant == "others publish after the purge" {
					putForeign(t, c, "x.f")
				}
				if lost := (*LostError)(nil); !errors.As(w.Check(ctx, m), &lost) || lost.To != m.Seq {
					t.Fatalf("purge up to sequence %d: got %v", m.Seq, lost)
				}
			})
		}
	}
}

// The purge of one tenant's subjects can take the newest message. The stream then empties when the older ones expire.
func TestOlderMessagesMayExpireAfterTheNewestWasDeleted(t *testing.T) {
	for _, wasSeen := range []bool{true, false} {
		c, v, m := verifiedStream(t, jetstream.StreamConfig{MaxAge: 24 * time.Hour})
		ctx := testContext(t)
		if !wasSeen {
			r := rowFor(v.stream, "a0", 11)
			r.Msg.Subject = "x.a0"
			m = Mark{Seq: put(t, c, r), MsgID: r.Msg.ID}
		}
		s, err := c.JetStream().Stream(ctx, "S")
		if err == nil {
			err = errors.Join(s.Purge(ctx, jetstream.WithPurgeSubject("x.a0")), v.Check(ctx, m), v.Check(ctx, m))
		}
		if err != nil {
			t.Fatal(err)
		}

		seen, emptied := v.Fingerprint(), *v.last
		if newest, err := s.GetMsg(ctx, 9); err != nil || !seen.RemainingAt.Equal(newest.Time) {
			t.Fatalf("the newest remaining message is taken to be of %s: %v", seen.RemainingAt, err)
		}

		// That message is an hour older than the deleted one, and the first is about to expire.
		seen.RemainingAt = emptied.state.LastAt.Add(-time.Hour)
		seen.FirstAt = emptied.state.LastAt.Add(-24 * time.Hour)
		emptied.state = State{First: m.Seq + 1, Last: m.Seq, LastAt: emptied.state.LastAt}
		for age, want := range map[time.Duration]error{23 * time.Hour: ErrPurged, 24 * time.Hour: nil} {
			emptied.now = seen.RemainingAt.Add(age)
			next := v.stream.NewVerifier(seen)
			next.from = m.Seq
			err := next.compare(ctx, &emptied, m)
			if err == nil {
				err = next.updateFingerprint(ctx, &emptied, m)
			}
			if !errors.Is(err, want) {
				t.Errorf("seen before its deletion: %t; the stream is empty after %s: got %v, want %v", wasSeen, age, err, want)
			}
		}
	}
}

// The times of a fingerprint are moved back, which is the same as if the server had moved the stream's creation time forward.
func TestAnotherCreationTimeIsALossOnlyIfTheStreamIsYoungerThanItsLastCheck(t *testing.T) {
	for name, c := range map[string]struct {
		storedBefore, lastBefore time.Duration
		lost                     bool
	}{
		"created before our message":         {},
		"created before another's message":   {storedBefore: time.Hour},
		"created again, with as many stored": {storedBefore: time.Hour, lastBefore: time.Hour, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			conn, v, m := verifiedStream(t, jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy})
			stream, err := conn.JetStream().Stream(testContext(t), "S")
			if err == nil {
				err = stream.Purge(testContext(t)) // as consumers would
			}
			if err != nil {
				t.Fatal(err)
			}
			f := v.Fingerprint()
			f.Created, f.StoredAt, f.LastAt = f.Created.Add(-2*time.Hour), f.StoredAt.Add(-c.storedBefore), f.LastAt.Add(-c.lastBefore)

			if err := v.Stream().NewVerifier(f).Check(testContext(t), m); IsLoss(err) != c.lost || (err != nil && !c.lost) {
				t.Errorf("got %v, want a loss: %t", err, c.lost)
			}
		})
	}
}

func TestTheEndOfALimitForEachSubjectIsRemembered(t *testing.T) {
	conn, v, m := verifiedStream(t, jetstream.StreamConfig{MaxMsgsPerSubject: 1})
	if _, err := conn.JetStream().UpdateStream(testContext(t), jetstream.StreamConfig{Name: "S", Subjects: []string{"x.>"}}); err != nil {
		t.Fatal(err)
	}
	for n := 11; n <= 12; n++ {
		err := v.Check(testContext(t), m)
		if f := v.Fingerprint(); err != nil || f.SupersededUpTo() != 10 {
			t.Fatalf("got %+v and %v, want a limit up to sequence 10", f.SubjectLimit, err)
		}
		r := rowFor(v.Stream(), "a1", n)
		r.Msg.Subject = "x.a1"
		m = Mark{Seq: put(t, conn, r), MsgID: r.Msg.ID}
	}
}

// The times of a fingerprint are moved forward, as if it were of a younger stream. No message is left that could be compared.
func TestAnOlderStreamOfAnotherNATSIsALoss(t *testing.T) {
	conn, older, _ := verifiedStream(t, jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy})
	stream, err := conn.JetStream().Stream(testContext(t), "S")
	if err == nil {
		err = stream.Purge(testContext(t)) // as consumers would
	}
	if err != nil {
		t.Fatal(err)
	}
	for later, lost := range map[time.Duration]bool{time.Hour: true, time.Millisecond: false} { // the servers of a cluster may differ a little
		f := older.Fingerprint()
		f.Created = f.Created.Add(later)
		f.StoredAt = f.StoredAt.Add(later)
		f.LastAt = f.LastAt.Add(later)
		err := older.Stream().NewVerifier(f).Check(testContext(t), Mark{Seq: f.Seq, MsgID: f.MsgID})
		if IsLoss(err) != lost || (err != nil && !lost) {
			t.Errorf("our stream was created %s later: got %v, want a loss: %t", later, err, lost)
		}
	}
}
