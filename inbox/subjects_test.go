package inbox_test

import (
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
)

const orders, users = "outbox.order.*", "outbox.user.*"

// reading is an instance of the consumer billing.
type reading struct {
	*inbox.Consumer
	log  logBuffer
	stop func()
}

// read starts an instance that gives a holder with other subjects a time to return.
func (e *env) read(t *testing.T, subjects string, grace time.Duration) *reading {
	r := &reading{}
	r.Consumer = e.consumer(t, inbox.Config{Subjects: strings.Fields(subjects), Partitions: e.partitions, Logger: slog.New(slog.NewTextHandler(&r.log, nil))}, record)
	r.SetGrace(grace)
	r.stop = start(t, r.Consumer)
	return r
}

func (r *reading) awaitLog(t *testing.T, text string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool { return r.log.has(text) }, "the log has %q", text)
}

// awaitRival waits until a standby with other subjects has looked at the lease as it is now, and has left it alone.
func (e *env) awaitRival(t *testing.T, r *reading) {
	t.Helper()
	const note = " FROM tidegate_inbox.version WHERE aggregate = 'note rival_at'"
	for range 2 {
		testkit.Exec(t, e.url, "DELETE"+note)
		testkit.Eventually(t, time.Minute, func() bool {
			if r.log.has("consumer active") {
				t.Fatal("the instance with other subjects has taken over")
			}
			return testkit.Value[bool](t, e.url, "SELECT count(*) > 0"+note+" AND version > 0")
		}, "the standby shows itself")
	}
}

func forPartitionCounts(t *testing.T, test func(t *testing.T, partitions int)) {
	t.Parallel()
	for _, partitions := range []int{0, 4} {
		t.Run(fmt.Sprint(partitions, " partitions"), func(t *testing.T) {
			t.Parallel()
			test(t, partitions)
		})
	}
}

func TestOtherSubjectsLeaveALeaseToAHolderThatMayReturn(t *testing.T) {
	forPartitionCounts(t, func(t *testing.T, partitions int) {
		e := newEnv(t, jetstream.StreamConfig{})
		e.partitions = partitions
		first := e.read(t, orders, time.Hour)
		first.awaitLog(t, "consumer active")
		first.stop()

		for _, lease := range []string{"beat = " + receiver.OfferSQL, "beat = now() - interval '1 day'", "beat = now(), server = 'epoch'"} {
			testkit.Exec(t, e.url, "UPDATE tidegate_inbox.reader SET "+lease)
			rival := e.read(t, users, time.Hour)
			e.awaitRival(t, rival)
			rival.awaitLog(t, "they have other subjects")
			rival.stop()
		}
		e.read(t, users, 0).awaitLog(t, "consumer active")
	})
}

func TestHolderKeepsItsSubjectsThroughOutagesOfBothServers(t *testing.T) {
	forPartitionCounts(t, func(t *testing.T, partitions int) {
		pg := testkit.Postgres(t)
		e := newEnvOn(t, pg, natstest.Start(t, nil), jetstream.StreamConfig{})
		e.partitions = partitions
		first := e.read(t, orders, time.Hour)
		first.awaitLog(t, "consumer active")
		rival := e.read(t, users, time.Hour)
		e.awaitRival(t, rival)

		if err := e.js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
			t.Fatal(err)
		}
		first.awaitLog(t, "stream not found")
		rival.awaitLog(t, "stream not found")
		if got := testkit.Value[string](t, e.url, "SELECT subjects FROM tidegate_inbox.reader"); got != orders {
			t.Fatalf("an error of the holder has given the lease to %s", got)
		}
		e.createStream(t, jetstream.StreamConfig{})

		pg.Stop(t, pgcluster.Immediate)
		pg.Start(t)
		e.publish(t, message("a", 1))
		testkit.Eventually(t, time.Minute, func() bool { return e.effects(t) == 1 }, "the order is applied")
		e.awaitRival(t, rival)
	})
}

func TestAdviceAfterATakeoverByOtherSubjectsBringsTheSkippedEvents(t *testing.T) {
	forPartitionCounts(t, func(t *testing.T, partitions int) {
		e := newEnv(t, jetstream.StreamConfig{})
		e.partitions = partitions
		awaitEffects := func(n int) {
			testkit.Eventually(t, time.Minute, func() bool { return e.effects(t) == n }, "%d events are applied", n)
		}

		first := e.read(t, orders, time.Hour)
		e.publish(t, message("a", 1))
		awaitEffects(1)
		rival := e.read(t, users, time.Hour)
		e.awaitRival(t, rival)
		first.stop()
		rival.awaitLog(t, "removed="+orders)

		user := message("u", 1)
		user.Subject = "outbox.user.u"
		e.publish(t, message("a", 2), user)
		awaitEffects(2)
		rival.stop()

		back := e.read(t, orders, time.Hour)
		e.publish(t, message("b", 1))
		awaitEffects(3)
		back.stop()
		if !e.reportsSkip(t) {
			t.Error("the skipped event is not reported")
		}

		testkit.Exec(t, e.url, regexp.MustCompile(`UPDATE .*?;`).FindString(rival.log.text.String()))
		again := e.read(t, orders, time.Hour)
		testkit.Eventually(t, time.Minute, func() bool { return again.Stats().Duplicates == 1 }, "the applied event is skipped")
		awaitEffects(4)
		if e.reportsSkip(t) {
			t.Error("the event is still reported as skipped")
		}
	})
}

func (e *env) reportsSkip(t *testing.T) bool {
	return testkit.Value[bool](t, e.url, "SELECT count(*) > 0 FROM tidegate_inbox.version WHERE aggregate = 'note skipped_at' AND version > 0")
}

func TestSkippedEventsAreReportedWhenTheirSubjectReturns(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		returns        string
		skips, expires bool
	}{
		"beside the other one":  {returns: orders + " " + users, skips: true},
		"after they expired":    {returns: orders, skips: true, expires: true},
		"unless there are none": {returns: orders + " " + users},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEnv(t, jetstream.StreamConfig{})
			applyOne := func(subjects, subject string) {
				before := e.effects(t)
				m := message(subject, 1)
				m.Subject = subject
				e.publish(t, m)

				r := e.read(t, subjects, time.Hour)
				testkit.Eventually(t, time.Minute, func() bool { return e.effects(t) > before }, "%s is applied", subject)
				r.stop()
			}

			applyOne(orders, "outbox.order.a")
			if tc.skips {
				e.publish(t, message("skipped", 1))
			}
			applyOne(users, "outbox.user.u")
			if tc.expires {
				stream, err := e.js.Stream(t.Context(), "OUTBOX")
				if err == nil {
					err = stream.Purge(t.Context())
				}
				if err != nil {
					t.Fatal(err)
				}
			}

			applyOne(tc.returns, "outbox.order.b")
			if got := e.reportsSkip(t); got != tc.skips {
				t.Errorf("a skip is reported: %v", got)
			}
		})
	}
}
