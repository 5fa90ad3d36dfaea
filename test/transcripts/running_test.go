package transcripts_test

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestStandby(t *testing.T) {
	tell(t, "standby", func(s *session) {
		s.quietly("tidegate migrate up" + atDatabase)
		s.write("tidegate.yaml", configured+"slot: {verify_interval: 1s}\nlog: {format: text}")
		first := s.startWith()
		s.awaitStatus("no new row was compared since") // rows from before that are not verified
		s.sql(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n, 'OrderPlaced', '{}' FROM generate_series(1, 3) n`)
		s.awaitStatus("3 new rows")
		s.await(caughtUp)
		s.look("tidegate status")

		port, err := pgcluster.FreePort()
		if err != nil {
			s.t.Fatal(err)
		}
		second := s.startWith("TIDEGATE_HTTP_LISTEN=127.0.0.1:" + strconv.Itoa(port))
		second.WaitLog(s.t, time.Minute, "standing by")
		env.Stop(s.t, first)
		s.keepLog(first, "serving metrics", "stream created", "created the slot", "msg=streaming", "stopped streaming")

		second.WaitLog(s.t, time.Minute, "msg=streaming")
		env.Stop(s.t, second)
		s.keepLog(second, "standing by", "taking over", "msg=streaming")
	})
}

func TestAddedOutbox(t *testing.T) {
	tell(t, "added-outbox", func(s *session) {
		env.Stop(s.t, s.publishing(""))
		s.sql(`CREATE TABLE invoice_events (LIKE outbox INCLUDING ALL);
			INSERT INTO invoice_events (id, aggregate_type, aggregate_id, event_type, payload)
				VALUES ('` + id(4) + `', 'invoice', '1', 'InvoiceSent', '{}'), ('` + id(5) + `', 'invoice', '2', 'InvoiceSent', '{}')`)
		s.write("tidegate.yaml", configured+"outboxes: [{table: public.outbox}, {table: public.invoice_events}]")
		s.sql(s.quietly("tidegate init --sql"))
		s.start(streaming)
		s.await(caughtUp)
		s.do("tidegate explain " + id(4))
		s.do("tidegate recover")
		s.do("tidegate recover --dismiss")
	})
}

// startWith runs the bridge with more environment variables.
func (s *session) startWith(variables ...string) *testkit.Process {
	s.t.Helper()
	return testkit.Command(s.t, append(s.env(), variables...), "sh", "-c", "cd && exec tidegate run")
}

// awaitStatus waits until tidegate status prints a text.
func (s *session) awaitStatus(text string) {
	s.t.Helper()
	testkit.Eventually(s.t, time.Minute, func() bool {
		out, _ := s.run("tidegate status", false)
		return strings.Contains(out, text)
	}, "status prints %s", text)
}

// keepLog records the first line with each text from the log of a bridge that has stopped. Its other lines depend on timing.
func (s *session) keepLog(bridge *testkit.Process, texts ...string) {
	s.t.Helper()
	log := regexp.MustCompile(`pid=\d+`).ReplaceAllString(s.toShown.Replace(bridge.Log()), "pid=4711")
	lines := slices.Collect(strings.Lines(log))
	kept := "$ tidegate run\n"
	for _, text := range texts {
		at := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, text) })
		if at < 0 {
			s.t.Fatalf("the log lacks %q, or has it too early:\n%s", text, bridge.Log())
		}
		kept += "time=" + steady(strings.TrimPrefix(lines[at], "time=")) // steady would drop a whole line of the log
		lines = lines[at+1:]
	}
	s.keep(kept + "[exit code 0]\n")
}
