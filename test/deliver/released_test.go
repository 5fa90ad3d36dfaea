//go:build upgrade

package deliver_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// exampleRelease is the last in which examples/http, the predecessor of the command, stored its state with code of its own.
const exampleRelease = "9bf97ec7"

// commandRelease is the first release with the command.
const commandRelease = "a3de8b98"

func (s *system) startReleased(commit string, flags ...string) *testkit.Process {
	s.t.Helper()
	return testkit.Released(s.t, commit, "tidegate").Start(s.t, s.call(append(flags, "--create-tables")...))
}

func TestDeliveryContinuesBetweenReleasesWithEveryKindOfFailure(t *testing.T) {
	const today = ""
	last := testkit.LastRelease(t)
	t.Run(commandRelease, func(t *testing.T) { takeTurns(t, commandRelease, today) })
	t.Run(last, func(t *testing.T) { takeTurns(t, last, today, last, today) })
}

// takeTurns runs the command of each commit, or today's for "". Each finds the failed, broken, refused and waiting events of the one before,
// and leaves its own.
func takeTurns(t *testing.T, commits ...string) {
	s := newSystem(t)
	for round, commit := range commits {
		bad := numbered(fmt.Sprint("bad", round, "-"), 3)
		s.app.behave(http.StatusNoContent, func(e event, _ *http.Request) int {
			if i := slices.Index(bad, e.aggregate); i >= 0 {
				return []int{http.StatusInternalServerError, http.StatusForbidden, 0}[i]
			}
			return http.StatusNoContent
		})

		s.publish(slices.Sorted(maps.Keys(s.steps))...)
		var p *testkit.Process
		if commit == "" {
			p = s.start()
		} else {
			p = s.startReleased(commit)
		}
		p.WaitReady(t, patience)
		s.awaitAll()
		s.untilCount(0, parkedRows)

		s.publish(slices.Repeat(bad, 3)...)
		s.until("all bad events are in the table", func() bool {
			s.publish("good")
			return s.count(parkedRows+" WHERE subject LIKE '%.bad%'") == 9
		})
		p.Signal(t, syscall.SIGTERM)
		p.Wait(t, patience)
	}
}

// The example leaves its position, a parked event and one that waits behind it.
func TestDeliveryContinuesBetweenTheExampleAndTheCommand(t *testing.T) {
	s := newSystem(t)
	s.app.behave(http.StatusNoContent, failing("x", http.StatusInternalServerError))
	example := testkit.Released(t, exampleRelease, "http").Start(t, testkit.Call{Args: []string{
		"-name", "shipping", "-url", s.to, "-database-url", s.inboxURL, "-nats-url", s.nats.URL(), "-create-tables", "-attempts", "1",
	}})
	s.publish("x", "b", "x", "b")
	s.awaitAll(event{"x", 1})
	s.untilCount(2, parkedRows)
	example.Signal(t, syscall.SIGTERM)
	example.Wait(t, patience)

	s.app.behave(http.StatusNoContent, nil)
	s.start("--attempts", "1")
	s.publish("x", "y", "b", "y")
	testkit.Exec(t, s.url, "UPDATE tidegate_inbox.parked SET retry_at = now()")
	s.awaitAll()
	s.untilCount(0, parkedRows)
	if n := s.app.requestsFor(event{"b", 1}); n != 1 {
		t.Errorf("an event was sent %d times", n)
	}
}
