package repair_test

import (
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// killer kills commands at random moments.
type killer struct {
	rounds int
	random *rand.Rand
}

const (
	killWithin = 2 * time.Second // after a command's start
	killRows   = 150             // that it may have published by then
	manyRounds = 20              // the minimum in the long form
)

// newKiller reads SEED and ROUNDS. Without ROUNDS the short form runs.
func newKiller(t *testing.T) *killer {
	t.Helper()
	k, seed := &killer{rounds: 4}, rand.Uint64()
	var err error
	if text := os.Getenv("ROUNDS"); text != "" {
		k.rounds, err = strconv.Atoi(text)
		k.rounds = max(k.rounds, manyRounds)
	}
	if text := os.Getenv("SEED"); text != "" && err == nil {
		seed, err = strconv.ParseUint(text, 10, 64)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("SEED=%d", seed)
	k.random = rand.New(rand.NewPCG(seed, 0))
	return k
}

// rate returns a value for --rate that is too low for a command to publish all rows before it is killed.
func (k *killer) rate(rows int) string {
	return strconv.Itoa(rows / (k.rounds * int(2*killWithin/time.Second)))
}

// kill kills a command at a random moment after its start or, in every other round, while it publishes. On a busy machine the
// random moment may always come before that.
func (k *killer) kill(t *testing.T, s *env.System, round int, p *testkit.Process) {
	t.Helper()
	began, before := time.Now(), stored(s)
	if round%2 == 0 {
		select {
		case <-time.After(time.Duration(k.random.Int64N(int64(killWithin)))):
		case <-p.Done():
		}
	} else {
		until := before + 1 + k.random.Uint64N(killRows)
		testkit.Eventually(t, time.Minute, func() bool { return !p.Running() || stored(s) > until }, "the command publishes more messages")
	}
	if !p.Running() {
		t.Fatalf("the command ended before it was killed:\n%s", p.Log())
	}
	p.Kill(t)
	t.Logf("killed after %.2f s; %d messages were stored meanwhile", time.Since(began).Seconds(), stored(s)-before)
}

func TestRepairKilledAtAnyMomentCanBeRepeated(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	k := newKiller(t)
	s := env.New(t, env.Options{})
	bridge := s.Start(t)
	w := load.Write(t, s.URL, 20, k.random.Uint64())
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'bulk', n % 50, 'e', '{}' FROM generate_series(1, 6000) n`)
	s.AwaitAll(t, time.Minute)
	lost := deleteEveryNth(t, s, 2)
	for round := range k.rounds {
		repair := s.Program.Start(t, testkit.Call{Args: []string{"verify", "--repair", "--rate", k.rate(lost)}, Config: s.Config})
		if round == 1 { // kill the bridge too, while the repair waits for it
			bridge.Kill(t)
			bridge = s.Start(t)
		}
		k.kill(t, s, round, repair)
	}
	run(t, s, 0, "verify", "--repair")
	w.End()
	wantEachRowOnce(t, s)
	run(t, s, 0, "verify")
	if out := run(t, s, 0, "parked"); !strings.Contains(out, "No row is parked") {
		t.Error(out)
	}
}

func TestReplayKilledAtAnyMomentCanBeRepeated(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	k := newKiller(t)
	s := newWithLittleWAL(t, "")
	bridge := s.Start(t)
	w := load.Write(t, s.URL, 20, k.random.Uint64())
	s.AwaitStored(t, 100)
	bridge.Kill(t)
	const rows = 20_000
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'bulk', n % 50, 'e', '{}' FROM generate_series(1, $1::int) n`, rows)
	s.LoseSlot(t)
	for round := range k.rounds {
		k.kill(t, s, round, s.Program.Start(t, testkit.Call{Args: []string{"replay", "--missing", "--follow", "--rate", k.rate(rows)}, Config: s.Config}))
	}
	const advice = "tidegate recover --yes continues it"
	if out := run(t, s, 4, "verify", "--repair"); !strings.Contains(out, advice) { // no bridge may run before the replay is complete
		t.Error(out)
	}
	bridge = s.Launch(t) // also waits for the replay
	bridge.WaitLog(t, time.Minute, advice)
	run(t, s, 0, "replay")
	bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
	w.End()
	wantEachRowOnce(t, s)
	run(t, s, 0, "verify")
}

// A slot disappears when the session that is creating it ends. A standby must not mistake this for a dropped slot.
func TestStandbySurvivesReplayKilledDuringSlotCreation(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newWithLittleWAL(t, "")
	bridge := s.Start(t)
	bridge.WaitLog(t, time.Minute, "initial copy complete")
	bridge.Kill(t)
	s.LoseSlot(t)
	writer := testkit.Connect(t, s.URL) // creating the slot waits for this transaction
	if _, err := writer.Exec(t.Context(), "BEGIN; INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'e')"); err != nil {
		t.Fatal(err)
	}
	replay := s.Program.Start(t, testkit.Call{Args: []string{"replay"}, Config: s.Config})
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM pg_replication_slots WHERE active") == 1
	}, "the slot is being created")
	standby := s.Launch(t)
	standby.WaitStandby(t, time.Minute)
	replay.Kill(t)
	if _, err := writer.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	standby.WaitLog(t, time.Minute, "tidegate recover --yes continues it")
	run(t, s, 0, "replay")
	standby.WaitLog(t, time.Minute, `"msg":"streaming"`)
	wantEachRowOnce(t, s)
}
