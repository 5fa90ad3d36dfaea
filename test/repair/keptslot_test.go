package repair_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Only the new slot has the events whose rows the application has deleted since the replay began.
func TestInterruptedReplayKeepsTheEventsOfDeletedRows(t *testing.T) {
	t.Parallel()
	for name, finish := range map[string]func(*testing.T, *env.System){
		"recover": func(t *testing.T, s *env.System) {
			wantText(t, run(t, s, 3, "recover"), "keep slot tidegate")
			wantText(t, run(t, s, 0, "recover", "--yes"), "Kept slot tidegate")
		},
		"replay": func(t *testing.T, s *env.System) {
			wantText(t, run(t, s, 0, "replay"), "and kept the slot")
		},
		"replay --follow": func(t *testing.T, s *env.System) {
			bridge := s.Program.Start(t, testkit.Call{Args: []string{"replay", "--follow"}, Config: s.Config})
			bridge.WaitLog(t, time.Minute, "the replay is complete")
			env.Stop(t, bridge)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, want := interruptReplayBesideDeletedRows(t)
			finish(t, s)
			if s.HasOpenGap(t) {
				t.Error("the gap is still open")
			}

			s.Start(t)
			want = append(want, writeAndDelete(t, s)...)
			testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (4, 'after the replay')")
			stream := mirror.NewStream(s.JS, env.Stream)
			mirror.Await(t, time.Minute, "piers", mirror.Select(t, s.URL, "SELECT id AS key, name FROM piers"),
				func() []*mirror.Message { return stream.Of(t, "public.piers") }, nil)
			s.AwaitConfirmed(t, time.Minute)
			wantOutboxEvents(t, s, want)
		})
	}
}

// The plan is that for a lost slot, and only the command's second attempt finds a slot to keep. That is then interrupted too.
func TestRecoveryThatLosesItsConnectionKeepsTheEventsOfDeletedRows(t *testing.T) {
	t.Parallel()
	s, want := loseSlotBesideDeletedRows(t)
	recovery := startAndStall(t, s, "recover", "--yes")
	want = append(want, writeAndDelete(t, s)...)
	before := stored(s)
	testkit.Exec(t, s.URL, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
	testkit.Eventually(t, time.Minute, func() bool { return stored(s) > before }, "the second attempt publishes a row")
	recovery.Kill(t)
	s.AwaitSessionsEnded(t)

	run(t, s, 0, "recover", "--yes")
	wantOutboxEvents(t, s, want)
}

// No command can publish a row of this source from an outbox, so there is nothing to repair.
func TestInterruptedReplayWithoutKeptRowsLeavesNoGap(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"replay"}, {"recover", "--yes"}} {
		t.Run(args[0], func(t *testing.T) {
			t.Parallel()
			s := newWithDeletedRows(t, "")
			bridge := s.Start(t)
			want := writeAndDelete(t, s)
			s.AwaitConfirmed(t, time.Minute)
			env.Stop(t, bridge)
			setPhase(t, s, pipeline.PhaseReplay) // such a replay is too short to be killed
			want = append(want, writeAndDelete(t, s)...)

			run(t, s, 0, args...)
			if s.HasOpenGap(t) {
				t.Error("a gap is open")
			}
			s.Start(t)
			s.AwaitConfirmed(t, time.Minute)
			wantOutboxEvents(t, s, want)
		})
	}
}

// setPhase adds a phase to the checkpoint, which has none.
func setPhase(t *testing.T, s *env.System, phase string) {
	t.Helper()
	bucket, err := s.JS.KeyValue(t.Context(), publish.Bucket)
	if err != nil {
		t.Fatal(err)
	}
	checkpoint := strings.Replace(s.Record(t, publish.Bucket, env.Source), "{", `{"phase":"`+phase+`",`, 1)
	if _, err := bucket.PutString(t.Context(), env.Source, checkpoint); err != nil {
		t.Fatal(err)
	}
}

// newWithDeletedRows starts a system that publishes the table piers, and the outbox notices, whose rows are deleted. others lists more outboxes.
func newWithDeletedRows(t *testing.T, others string) *env.System {
	t.Helper()
	const kept, notices = "{table: public.outbox, kind: event, stream: OUTBOX}", "{table: public.notices, kind: event, stream: OUTBOX, rows: deleted}"
	return env.New(t, env.Options{
		Config: strings.Replace(env.Config, kept, others+notices, 1) + "slot: {snapshot: publish}\ntables: [{table: public.piers, columns: [name], stream: OUTBOX}]\n",
		Setup:  "CREATE TABLE notices (LIKE outbox INCLUDING ALL); CREATE TABLE piers (id bigint PRIMARY KEY, name text)",
	})
}

// loseSlotBesideDeletedRows leaves a gap in an outbox that keeps its rows. It returns the message ids of all rows.
func loseSlotBesideDeletedRows(t *testing.T) (s *env.System, ids []string) {
	t.Helper()
	s = newWithDeletedRows(t, "{table: public.outbox, kind: event, stream: OUTBOX}, ")
	bridge := s.Start(t)
	ids = insertEvents(t, s, "outbox", 3)
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (1, 'before the gap')")
	s.AwaitConfirmed(t, time.Minute)
	env.Stop(t, bridge)

	ids = append(ids, insertEvents(t, s, "outbox", 200)...)
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (2, 'in the gap')")
	s.InvalidateSlot(t)
	return s, ids
}

// startAndStall starts a command that publishes one row of the gap, and then waits because of its rate.
func startAndStall(t *testing.T, s *env.System, args ...string) *testkit.Process {
	t.Helper()
	before := stored(s)
	command := s.Program.Start(t, testkit.Call{Args: append(args, "--rate", "0.001"), Config: s.Config})
	testkit.Eventually(t, time.Minute, func() bool { return stored(s) > before }, "the first row of the gap is published")
	return command
}

// interruptReplayBesideDeletedRows kills a replay that has published a part of its gap. It returns the message ids of all rows.
func interruptReplayBesideDeletedRows(t *testing.T) (s *env.System, ids []string) {
	t.Helper()
	s, ids = loseSlotBesideDeletedRows(t)
	replay := startAndStall(t, s, "replay")
	ids = append(ids, writeAndDelete(t, s)...)
	replay.Kill(t)
	s.AwaitSessionsEnded(t)

	testkit.Exec(t, s.URL, "UPDATE piers SET name = 'during the replay' WHERE id = 1")
	return s, slices.Concat(ids, writeAndDelete(t, s), insertEvents(t, s, "outbox", 3))
}

// insertEvents commits rows, and returns their message ids.
func insertEvents(t *testing.T, s *env.System, table string, rows int) []string {
	t.Helper()
	const insert = `INSERT INTO %s (aggregate_type, aggregate_id, event_type, payload)
		SELECT '%[1]s', n %% 5, 'e', '{}' FROM generate_series(1, %d) n RETURNING id::text`
	ids := testkit.Column[string](t, s.URL, fmt.Sprintf(insert, table, rows))
	for i, id := range ids {
		ids[i] = string(event.AppendMsgID(nil, env.Source, "public."+table, []byte(id), ""))
	}
	return ids
}

func writeAndDelete(t *testing.T, s *env.System) []string {
	t.Helper()
	ids := insertEvents(t, s, "notices", 2)
	testkit.Exec(t, s.URL, "DELETE FROM notices")
	return ids
}

// wantOutboxEvents checks that the stream has each message id once, and no other event of an outbox.
func wantOutboxEvents(t *testing.T, s *env.System, want []string) {
	t.Helper()
	messages, err := audit.Messages(t.Context(), s.JS, env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	excess := map[string]int{}
	for _, m := range messages {
		if m.AggregateType == "outbox" || m.AggregateType == "notices" {
			excess[m.ID]++
		}
	}
	for _, id := range want {
		excess[id]--
	}
	for id, n := range excess {
		if n != 0 {
			t.Errorf("%s is stored %+d times more than it should be", id, n)
		}
	}
}
