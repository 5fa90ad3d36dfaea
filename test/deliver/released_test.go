//go:build upgrade

package deliver_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// exampleRelease has the last example that is an implementation of its own.
const exampleRelease = "9bf97ec7"

// commandRelease is the first release with the command.
const commandRelease = "a3de8b98"

func (s *system) startReleased(flags ...string) *testkit.Process {
	s.t.Helper()
	return testkit.ProgramAt(s.t, "../../bin/released/"+commandRelease+"/tidegate").Start(s.t, s.call(append(flags, "--create-tables")...))
}

// Each program in turn finds the failed, broken, refused and waiting events of the other, and leaves its own.
func TestDeliveryContinuesBetweenReleasesWithEveryKindOfFailure(t *testing.T) {
	s := newSystem(t)
	for round, start := range []func(...string) *testkit.Process{s.startReleased, s.start, s.startReleased, s.start} {
		bad := numbered(fmt.Sprint("bad", round, "-"), 3)
		s.app.behave(http.StatusNoContent, func(e event, _ *http.Request) int {
			if i := slices.Index(bad, e.aggregate); i >= 0 {
				return []int{http.StatusInternalServerError, http.StatusForbidden, 0}[i]
			}
			return http.StatusNoContent
		})

		s.publish(slices.Sorted(maps.Keys(s.steps))...)
		p := start()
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

func (s *system) startExample(flags ...string) *testkit.Process {
	s.t.Helper()
	args := []string{"-name", "shipping", "-url", s.to, "-database-url", s.inboxURL, "-nats-url", s.nats.URL(), "-create-tables"}
	return testkit.ProgramAt(s.t, "../../bin/released/"+exampleRelease+"/http").Start(s.t, testkit.Call{Args: append(args, flags...)})
}

// Each program in turn finds the parked events of the other. The command is killed while it offers its lease, and sends a parked event.
func TestDeliveryContinuesBetweenTheExampleAndTheCommand(t *testing.T) {
	t.Run(exampleRelease, func(t *testing.T) {
		s := newSystem(t)
		const retry = "UPDATE tidegate_inbox.parked SET retry_at = now()"
		stop := func(p *testkit.Process) {
			p.Signal(t, syscall.SIGTERM)
			p.Wait(t, patience)
		}

		s.app.behave(http.StatusNoContent, failing("x", http.StatusInternalServerError))
		example := s.startExample("-attempts", "1")
		s.publish("x", "b", "x", "b")
		s.awaitAll(event{"x", 1})
		s.untilCount(2, parkedRows)
		stop(example)

		s.app.behave(http.StatusNoContent, failing("y", http.StatusInternalServerError))
		command := s.start("--attempts", "1")
		s.publish("x", "y", "b", "y")
		testkit.Exec(t, s.url, retry)
		s.awaitAll(event{"y", 1})
		s.untilCount(2, parkedRows)
		if n := s.app.requestsFor(event{"b", 1}); n != 1 {
			t.Errorf("an event was sent %d times", n)
		}

		post, _ := holding(event{"y", 1})
		s.app.behave(http.StatusNoContent, post)
		sent := s.app.requestsFor(event{"y", 1})
		testkit.Exec(t, s.url, retry)
		s.until("the parked event is under way", func() bool { return s.app.requestsFor(event{"y", 1}) > sent })
		command.Kill(t)
		testkit.Exec(t, s.url, "UPDATE tidegate_inbox.reader SET beat = "+receiver.OfferSQL)

		s.app.behave(http.StatusNoContent, nil)
		s.startExample()
		s.publish("y", "b")
		s.awaitAll()
		s.untilCount(0, parkedRows)
	})
}
