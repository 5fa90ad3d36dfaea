package consumers_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// runNext runs the command with which an output ends.
func (s *system) runNext(want int, out string) string {
	s.Helper()
	s.Log(out)
	next := regexp.MustCompile(`Next: .*tidegate (.*)`).FindStringSubmatch(out)
	if next == nil {
		s.Fatal("the output has no next command")
	}
	return s.run(want, strings.Fields(next[1])...)
}

func TestARetryFailsUntilTheAggregateMovesOn(t *testing.T) {
	s := start(t, env.Options{})
	testkit.Exec(t, s.URL, "INSERT INTO poison VALUES ('bad'), ('worse')")
	s.inbox(inbox.Config{Name: "billing"})
	bad := s.write("order", 1, "bad")
	worse := s.write("order", 1, "worse")
	s.write("order", 1, "good")
	s.await("count(*) = 3 FROM tidegate_inbox.parked")

	s.grant(s.run(5, "consumers"))
	listed := s.runNext(0, s.run(0, "consumers"))
	s.wantText(listed, "tidegate explain public.outbox:"+bad)
	testkit.Exec(t, s.URL, "DELETE FROM poison WHERE event_type = 'bad'")
	s.wantText(s.runNext(3, listed), "1 later event has failed")
	testkit.Exec(t, s.URL, "TRUNCATE poison")
	s.run(0, "consumers", "retry", "billing", worse)
	if n := testkit.Value[int](t, s.URL, "SELECT count(*) FROM applied"); n != 3 {
		t.Errorf("retry has succeeded with %d of 3 events applied", n)
	}
}

func TestShowNamesTheEventAtWhichAConsumerStands(t *testing.T) {
	s := start(t, env.Options{})
	_, stop := s.inbox(inbox.Config{Name: "billing", Subjects: []string{"outbox.order.*"}})
	stop()
	s.durable(jetstream.ConsumerConfig{Durable: "shipping", FilterSubject: "outbox.order.*"})
	s.write("invoice", 1, "e")
	id := s.write("order", 1, "e")
	s.wantText(s.run(0, "consumers", "show", "shipping", "--json"), id)
	s.grant(s.run(5, "consumers", "show", "billing"))
	for _, name := range []string{"shipping", "billing"} {
		s.wantText(s.runNext(0, s.run(0, "consumers", "show", name)), id)
	}
	s.run(2, "consumers", "show", "nobody")
}

func TestOnlyAStoppedInboxIsForgotten(t *testing.T) {
	s := start(t, env.Options{})
	s.grant(s.run(5, "consumers"))
	testkit.Exec(t, s.URL, "INSERT INTO poison VALUES ('bad')")
	old := inbox.Config{Name: "old", Partitions: 2}
	_, stop := s.inbox(old)
	s.inbox(inbox.Config{Name: "new"})
	s.write("order", 1, "good")
	s.write("order", 1, "bad")
	s.await("count(*) = 2 FROM tidegate_inbox.parked")
	s.wantText(s.run(2, "consumers", "forget", "old", "--yes"), "is running")
	stop()
	s.await("beat < now() - interval '5 s' FROM tidegate_inbox.reader WHERE consumer = 'old'")
	s.wantText(s.run(2, "consumers", "forget", "old"), "1 parked or waiting event")
	s.run(0, "consumers", "forget", "old", "--yes")
	if left := s.show(0, "consumers"); len(left) != 1 || left["new"].Failing != 1 {
		t.Errorf("left: %+v", left)
	}

	s.inbox(old)
	last := s.write("order", 1, "good")
	s.await("count(*) = 2 AND bool_or(id = '" + last + "') FROM applied WHERE consumer = 'old'")
}

func TestThePrintedReplayRestoresOneConsumerAndSparesAnother(t *testing.T) {
	for name, o := range map[string]env.Options{"slot": {}, "polling": {Mode: env.Mark}} {
		t.Run(name, func(t *testing.T) {
			s := start(t, o)
			s.grant(s.run(5, "consumers"))
			s.inbox(inbox.Config{Name: "healthy"})
			_, stop := s.inbox(inbox.Config{Name: "late"})
			stop()
			s.write("order", 1, "e")
			s.await("seq = 1 FROM tidegate_inbox.reader WHERE consumer = 'healthy'")
			stream := must(s.JS.Stream(t.Context(), env.Stream))
			settings := stream.CachedInfo().Config
			settings.MaxAge = settings.Duplicates
			must(s.JS.UpdateStream(t.Context(), settings))
			testkit.Eventually(t, timeout, func() bool { return must(stream.Info(t.Context())).State.Msgs == 0 }, "the event expires")
			// A bridge that has never seen the short max_age must take the expiry for a purge.
			env.Stop(t, s.bridge)
			s.bridge = s.Start(t)
			settings.MaxAge = time.Hour
			must(s.JS.UpdateStream(t.Context(), settings))

			s.runNext(0, s.run(3, "consumers"))
			s.inbox(inbox.Config{Name: "late"})
			s.await("min(seq) = 2 FROM tidegate_inbox.reader")
			if got := testkit.Value[string](t, s.URL, "SELECT string_agg(consumer, ' ' ORDER BY consumer) FROM applied"); got != "healthy late" {
				t.Errorf("the event was applied by: %s", got)
			}
		})
	}
}
