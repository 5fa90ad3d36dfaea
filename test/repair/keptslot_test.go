package repair_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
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
			wantText(t, run(t, s, 0, "replay"), "has kept its slot")
		},
		"replay --follow": func(t *testing.T, s *env.System) {
			bridge := s.Program.Start(t, testkit.Call{Args: []string{"replay", "--follow"}, Config: s.Config})
			bridge.WaitLog(t, time.Minute, "tidegate recover counts them")
			s.AwaitConfirmed(t, time.Minute)
			if !s.HasOpenGap(t) {
				t.Error("no gap is open, although its rows are not published")
			}
			run(t, s, 0, "recover", "--yes")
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

// interruptReplayBesideDeletedRows kills a replay that has published a part of its gap. It returns the message ids of all events that can be had.
func interruptReplayBesideDeletedRows(t *testing.T) (s *env.System, ids []string) {
	t.Helper()
	config := strings.Replace(env.Config, "stream: OUTBOX}", "stream: OUTBOX}, {table: public.notices, kind: event, stream: OUTBOX, rows: deleted}", 1)
	s = env.New(t, env.Options{
		Config: config + "slot: {snapshot: publish}\ntables: [{table: public.piers, columns: [name], stream: OUTBOX}]\n",
		Setup:  "CREATE TABLE notices (LIKE outbox INCLUDING ALL); CREATE TABLE piers (id bigint PRIMARY KEY, name text)",
	})
	bridge := s.Start(t)
	ids = insertEvents(t, s, "outbox", 3)
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (1, 'before the gap')")
	s.AwaitConfirmed(t, time.Minute)
	env.Stop(t, bridge)

	ids = append(ids, insertEvents(t, s, "outbox", 200)...)
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (2, 'in the gap')")
	s.InvalidateSlot(t)

	before := stored(s)
	replay := s.Program.Start(t, testkit.Call{Args: []string{"replay", "--rate", "0.001"}, Config: s.Config})
	testkit.Eventually(t, time.Minute, func() bool { return stored(s) > before }, "the replay has published its first row")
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
