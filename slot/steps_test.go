package slot

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A confirm can fail before or after PostgreSQL has applied it, and a crash can undo an applied one.
// position_test.go checks that a session never confirms less than before, or more than the server
// has. internal/ordered/steps_test.go covers publishing, publish/checkpoint_steps_test.go the checkpoint.

// confirmFailure is one way in which a confirm fails.
type confirmFailure struct {
	name string
	// fail confirms s.target and breaks the session.
	fail func(t *testing.T, s *proxiedSession)
	// repeats is the number of confirmed rows that must arrive again; -1 allows any number.
	repeats int
}

// proxiedSession is a session through a proxy that has delivered ten rows.
type proxiedSession struct {
	pg     *testkit.PG
	direct Config
	proxy  *testkit.Proxy
	run    *runningStream
	target decoder.LSN
}

var confirmFailures = []confirmFailure{
	{"status not written, connection cut", func(t *testing.T, s *proxiedSession) {
		s.proxy.Swallow()
		sent := s.run.Progress().Statuses
		s.run.Confirm(s.target)
		testkit.Eventually(t, patience, func() bool { return s.run.Progress().Statuses > sent }, "a status is sent over the silent connection")
		s.proxy.Cut()
	}, 10},
	{"status written, connection cut", func(t *testing.T, s *proxiedSession) {
		s.confirm(t)
		s.proxy.Cut()
	}, 0},
	{"status written, walsender terminated", func(t *testing.T, s *proxiedSession) {
		s.confirm(t)
		testkit.Exec(t, s.direct.URL, `SELECT pg_terminate_backend($1)`, s.run.PID())
	}, 0},
	{"status written, PostgreSQL crashes and reverts it", func(t *testing.T, s *proxiedSession) {
		s.confirm(t)
		s.pg.Restart(t, testkit.Immediate)
	}, -1},
}

// confirm confirms target, and waits until the slot shows it.
func (s *proxiedSession) confirm(t *testing.T) {
	t.Helper()
	s.run.Confirm(s.target)
	testkit.Eventually(t, patience, func() bool { return confirmedFlush(t, s.direct) >= s.target }, "%s is confirmed", s.target)
}

// TestFailedConfirmLosesNoRow checks that unconfirmed rows arrive once and in
// order in the next session. How many of the confirmed rows arrive again depends on the outcome.
func TestFailedConfirmLosesNoRow(t *testing.T) {
	pg := testkit.Postgres(t)
	for _, failure := range confirmFailures {
		t.Run(failure.name, func(t *testing.T) {
			s := &proxiedSession{pg: pg, direct: newSlot(t, pg)}
			before := confirmedFlush(t, s.direct)
			c := s.direct
			s.proxy, c.ReplicationURL = testkit.ProxyURL(t, s.direct.URL)
			rec := &recorder{}
			s.run = startSession(t, c, rec)
			first := insertRows(t, s.direct, 1, 10)
			wantRows(t, awaitCommits(t, rec, 10), first...)
			s.target = rec.lastCommitEnd()
			failure.fail(t, s)
			if err := s.run.wait(t); !Transient(err) {
				t.Fatalf("Run: %v", err)
			}
			if got := confirmedFlush(t, s.direct); got < before || got > s.target {
				t.Fatalf("confirmed %s: it was %s, and the target was %s", got, before, s.target)
			}
			second := insertRows(t, s.direct, 11, 20)
			checkNextSession(t, s.direct, first, second, failure.repeats)
		})
	}
}

func insertRows(t *testing.T, c Config, from, to int) (rows []string) {
	t.Helper()
	for i := from; i <= to; i++ {
		rows = append(rows, fmt.Sprint(i))
	}
	insert(t, c, rows...)
	return rows
}

// checkNextSession reads the next rows in a new session. It expects the last rows of first, as many as repeats allows, and then all of second.
func checkNextSession(t *testing.T, c Config, first, second []string, repeats int) {
	t.Helper()
	if err := WaitFree(t.Context(), c, nil); err != nil {
		t.Fatal(err)
	}
	rec := &recorder{confirms: true}
	r := startSession(t, c, rec)
	last := second[len(second)-1]
	testkit.Eventually(t, patience, func() bool { return slices.Contains(rec.got(), last) }, "row %s arrives", last)
	got := rec.got()
	r.stop(t)
	repeated := len(got) - len(second)
	if repeated < 0 || repeated > len(first) || repeats >= 0 && repeated != repeats {
		t.Fatalf("%d rows were sent again, want %d: %v", repeated, repeats, got)
	}
	wantRows(t, got, append(slices.Clone(first[len(first)-repeated:]), second...)...)
}
