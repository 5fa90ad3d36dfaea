package inbox_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestEachEventTakesEffectOnceAndInOrder stores every message three times, in random order. Meanwhile three instances compete for the lease, and are
// killed, frozen and disconnected from PostgreSQL, NATS restarts, and some handlers fail. SEED repeats a run.
func TestEachEventTakesEffectOnceAndInOrder(t *testing.T) { applyDespiteFaults(t, 0) }

func TestEachEventTakesEffectOnceAndInOrderWithPartitions(t *testing.T) {
	testkit.Long(t)
	applyDespiteFaults(t, 7)
}

func applyDespiteFaults(t *testing.T, partitions int) {
	t.Helper()
	seed, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("SEED=%d", seed)
	e := newEnv(t, jetstream.StreamConfig{})
	e.partitions = partitions
	aggregates, versions := 40, 200
	if partitions > 0 {
		versions = 30
	} else if !testkit.IsLong() {
		versions = 15
	}
	published := make(chan error, 1)
	go func() {
		published <- e.publishCopies(t.Context(), rand.New(rand.NewPCG(seed, 1)), aggregates, versions)
	}()

	dice := rand.New(rand.NewPCG(seed, 2))
	instances := []*testkit.Process{startInstance(t, e), startInstance(t, e), startInstance(t, e)}
	faults := map[string]int{}
	deadline := testkit.NewDeadline(2 * time.Minute)
	for done := false; ; {
		left := aggregates*versions - e.effects(t)
		if done && left <= 0 {
			break
		}
		if deadline.Passed(left) {
			t.Fatalf("%d of %d events have not taken effect, and no more do", left, aggregates*versions)
		}
		i := dice.IntN(len(instances))
		faults[injectFault(t, e, dice, &instances[i])]++
		select {
		case err := <-published:
			if done = true; err != nil {
				t.Fatal(err)
			}
		case <-time.After(time.Duration(dice.IntN(200)) * time.Millisecond):
		}
	}
	testkit.Eventually(t, time.Minute, func() bool { return e.finished(t) }, "all copies are read")
	t.Log(faults)

	var want []string
	for a := range aggregates {
		for v := range versions {
			want = append(want, message(fmt.Sprint(a), v+1).Header.Get("Nats-Msg-Id"))
		}
	}
	if got := testkit.Column[string](t, e.url, "SELECT event FROM effect ORDER BY aggregate::int, n"); !slices.Equal(got, want) {
		t.Errorf("%d effects of %d events, or in another order:\n%q", len(got), len(want), got)
	}
}

// injectFault disturbs one instance or a server, and returns the name of the fault.
func injectFault(t *testing.T, e *env, dice *rand.Rand, instance **testkit.Process) string {
	switch p := *instance; dice.IntN(7) {
	case 0:
		p.Kill(t)
		*instance = startInstance(t, e)
		return "killed"
	case 1:
		p.Signal(t, syscall.SIGTERM)
		if code := p.Wait(t, 30*time.Second); code > 0 { // -1: the signal ended the process before it had a signal handler
			t.Errorf("an instance ended with %d", code)
		}
		*instance = startInstance(t, e)
		return "stopped"
	case 2, 3:
		p.Signal(t, syscall.SIGSTOP)
		<-time.After(time.Duration(dice.IntN(1500)) * time.Millisecond) // up to 1.5 s; the lease expires after 1 s
		p.Signal(t, syscall.SIGCONT)
		return "frozen"
	case 4:
		e.server.Stop()
		e.server.Restart()
		return "NATS restarted"
	default:
		testkit.Exec(t, e.url, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
			WHERE datname = current_database() AND pid <> pg_backend_pid() AND random() < 0.3`)
		return "connections cut"
	}
}

// publishCopies stores every event three times, at a steady rate. The first copies of an aggregate's events are in order. The other copies follow at
// random times.
func (e *env) publishCopies(ctx context.Context, dice *rand.Rand, aggregates, versions int) error {
	type event struct{ aggregate, version, copies int }
	var left []event
	for a := range aggregates {
		left = append(left, event{a, 1, 3})
	}
	rate := time.NewTicker(2 * time.Millisecond)
	defer rate.Stop()
	for ; len(left) > 0; <-rate.C {
		i := dice.IntN(len(left))
		next := left[i]
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		ack, err := e.js.PublishMsg(attempt, message(fmt.Sprint(next.aggregate), next.version))
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil || ack.Duplicate { // NATS is restarting, or the previous copy is still in the duplicate window
			continue
		}
		if next.copies == 3 && next.version < versions {
			left = append(left, event{next.aggregate, next.version + 1, 3})
		}
		if left[i].copies--; left[i].copies == 0 {
			left = slices.Delete(left, i, i+1)
		}
	}
	return nil
}

// finished reports whether the consumer has reached the end of the stream and no event is parked.
func (e *env) finished(t testing.TB) bool {
	stream, err := e.js.Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	return testkit.Value[bool](t, e.url, `SELECT seq = $1 AND NOT EXISTS (SELECT FROM tidegate_inbox.parked) FROM tidegate_inbox.reader`,
		stream.CachedInfo().State.LastSeq)
}
