//go:build upgrade

package upgrade_test

import (
	"encoding/json"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// kill kills a bridge under load, when it has stored rows with integer ids and not yet recorded that. The next one has to find them in the stream.
func (s *installation) kill(bridge *testkit.Process) {
	s.Helper()
	if s.kind == "poll" {
		s.killBeforeMarking(bridge, "serial_outbox", func() {})
		return
	}
	testkit.Eventually(s, timeout, func() bool {
		bridge.Signal(s, syscall.SIGSTOP)
		if s.isAheadOfCheckpoint() {
			return true
		}
		bridge.Signal(s, syscall.SIGCONT)
		return false
	}, "the stream is ahead of the checkpoint")
	bridge.Kill(s)
}

func (s *installation) isAheadOfCheckpoint() bool {
	s.Helper()
	entry, err := s.stream("KV_tidegate").GetLastMsgForSubject(s.Context(), "$KV.tidegate."+source)
	must(s, err)
	var checkpoint struct {
		Position string `json:"w"`
	}
	must(s, json.Unmarshal(entry.Data, &checkpoint))
	last, err := s.stream(stream).GetLastMsgForSubject(s.Context(), "serial.>")
	must(s, err)
	return strings.TrimPrefix(last.Header.Get("Tidegate-Position"), source+"/") > checkpoint.Position
}

// killBeforeMarking kills a polling bridge that has stored a batch of the rows that cause writes, and is about to mark them.
func (s *installation) killBeforeMarking(bridge *testkit.Process, table string, cause func()) {
	s.Helper()
	unblock := s.block("UPDATE ON "+table+" FOR EACH ROW", cause)
	bridge.Kill(s)
	// The bridge may have sent COMMIT together with the UPDATE.
	s.exec("SELECT pg_terminate_backend(pid) " + blocked)
	unblock()
}

const blocked = "FROM pg_locks WHERE locktype = 'advisory' AND classid = 0 AND objid = 1 AND NOT granted"

// block calls cause, and returns when a statement waits in a trigger on an event. The statement continues with unblock.
func (s *installation) block(event string, cause func()) (unblock func()) {
	s.Helper()
	conn := testkit.Connect(s, s.url)
	_, err := conn.Exec(s.Context(), `SELECT pg_advisory_lock(1);
		CREATE FUNCTION block() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NEW; END';
		CREATE TRIGGER block BEFORE `+event+` EXECUTE FUNCTION block()`)
	must(s, err)
	cause()
	s.awaitTrue("SELECT count(*) > 0 " + blocked)
	return func() {
		_, err := conn.Exec(s.Context(), "SELECT pg_advisory_unlock(1); DROP FUNCTION block CASCADE")
		must(s, err)
	}
}

// killDuringRepair deletes the messages of an aggregate. It kills a bridge of format 1 so that the rows which verify --repair hands
// over to it stay in tidegate.parked.
func (s *installation) killDuringRepair(bridge *testkit.Process, aggregate string) {
	s.Helper()
	lost := slices.DeleteFunc(s.messages(), func(m audit.Message) bool { return m.AggregateID != aggregate })
	for _, m := range lost {
		must(s, s.stream(stream).DeleteMsg(s.Context(), m.Sequence))
	}
	var repair *testkit.Process
	unblock := s.block("INSERT ON tidegate.parked FOR EACH ROW WHEN (NEW.late = 'repair')", func() { repair = s.start(s.old, "verify", "--repair") })
	s.kill(bridge)
	unblock()
	repair.Kill(s) // before it starts a bridge of its own
	if handed := testkit.Value[int](s, s.url, "SELECT count(*) FROM tidegate.parked WHERE late = 'repair' AND state = 'retry'"); handed != len(lost) {
		s.Fatalf("%d rows were handed over, want %d", handed, len(lost))
	}
}

// killFirstStarts starts today's bridge several times, and kills it a little later each time: when it writes parked rows or notes, its
// checkpoint, and events.
func (s *installation) killFirstStarts() {
	s.Helper()
	s.killAt("$KV.>", 1)
	s.killAt("$KV.>", 5)
	s.killAt("$KV.>", 20)
	if s.kind == "wal" {
		s.killAt("$KV.tidegate.>", 1)
	}
	s.killAt("serial.>", 1)
}

// killAt starts today's bridge after the duplicate window, and kills it when it has sent n messages to a subject.
func (s *installation) killAt(subject string, n int) {
	s.Helper()
	s.awaitDuplicateWindow()
	conn, sent := s.nats.Connect(s), make(chan *nats.Msg, n)
	defer conn.Close()
	sub, err := conn.ChanSubscribe(subject, sent)
	must(s, err)
	must(s, sub.AutoUnsubscribe(n))
	must(s, conn.Flush())
	bridge := s.start(s.today, "run")
	for range n {
		select {
		case <-sent:
		case <-bridge.Done():
			s.Fatalf("today's bridge has ended:\n%s", bridge.Log())
		case <-time.After(testkit.Patience(timeout)):
			s.Fatalf("today's bridge sends nothing to %s:\n%s", subject, bridge.Log())
		}
	}
	bridge.Kill(s)
}
