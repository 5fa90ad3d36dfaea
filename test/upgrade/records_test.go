//go:build upgrade

package upgrade_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestVerificationContinuesBetweenReleases(t *testing.T) {
	t.Parallel()
	handOver(t, release060, func(t *testing.T, first, second *testkit.Program) {
		loseRow(t, first).checkVerificationContinues(second)
	})
}

func TestRemovedOutboxContinuesBetweenReleases(t *testing.T) {
	t.Parallel()
	handOver(t, release060, func(t *testing.T, first, second *testkit.Program) {
		removeOutbox(t, first).checkOutboxRejoins(second)
	})
}

func TestLossOfAConsumerContinuesBetweenReleases(t *testing.T) {
	t.Parallel()
	handOver(t, release060, func(t *testing.T, first, second *testkit.Program) {
		loseEvents(t, first).checkLossIsRemembered(second)
	})
}

func TestReportOfADeletedRowContinuesBetweenReleases(t *testing.T) {
	t.Parallel()
	handOver(t, release070, func(t *testing.T, first, second *testkit.Program) {
		deleteLostRow(t, first).checkDeletionStaysReported(second)
	})
}

func TestReturnedOutboxContinuesBetweenReleases(t *testing.T) {
	t.Parallel()
	handOver(t, release070, func(t *testing.T, first, second *testkit.Program) {
		lendOutbox(t, first).checkAbsenceIsRespected(second)
	})
}

func TestDeliveryContinuesBetweenReleases(t *testing.T) {
	t.Parallel()
	handOver(t, release080, func(t *testing.T, first, second *testkit.Program) {
		interruptDelivery(t, first).checkDeliveryContinues(second)
	})
}

// withSmallStream returns an installation with serial_outbox, whose stream holds five messages.
func withSmallStream(t *testing.T, kind, config string) *installation {
	t.Helper()
	s := &installation{system: newSystem(t, kind, config), kind: kind}
	s.nats.Stream(t, jetstream.StreamConfig{Name: stream, Subjects: []string{"outbox.>"}, MaxMsgs: 5, MaxAge: 24 * time.Hour, Duplicates: duplicateWindow})
	s.exec(serialTable)
	return s
}

// insertHiddenRow writes a row that a bridge with verifiedConfig misses, because it ignores a later transaction's update.
const insertHiddenRow = `INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('hidden', '1', 'lost', '{}');
	COMMIT; UPDATE serial_outbox SET aggregate_type = 'order' WHERE aggregate_type = 'hidden'`

// loseRow lets the bridge of a program miss one row and find the next. It also passes a message of another client.
func loseRow(t *testing.T, p *testkit.Program) *system {
	t.Helper()
	s := withSmallStream(t, "wal", verifiedConfig)
	bridge := s.run(p)
	s.exec(insertHiddenRow)
	s.awaitVerified("lost", `"ids":["1"]`)
	s.insertSerialRow("found", "0")
	s.awaitVerified("found", `"found":1`)
	_, err := s.js.Publish(t.Context(), "outbox.other", nil)
	must(t, err)
	testkit.Eventually(t, timeout, func() bool { return strings.Contains(string(s.entry(checkpointRecord).Data), `"passed"`) }, "the message is passed")
	env.Stop(t, bridge)
	return s.system
}

// removeOutbox lets the bridge of a program publish one row of relisted, and then run without that outbox, which gets another row.
func removeOutbox(t *testing.T, p *testkit.Program) *system {
	t.Helper()
	s := leaveOutbox(t, p, relistedTable, relistedConfig)
	s.exec("INSERT INTO relisted (event_type) VALUES ('unsent')")
	return s.system
}

// leaveOutbox is removeOutbox without the last row, for any form of the table.
func leaveOutbox(t *testing.T, p *testkit.Program, table, config string) *installation {
	t.Helper()
	s := withSmallStream(t, "wal", config)
	s.exec(table)
	bridge := s.run(p)
	s.exec("INSERT INTO relisted (event_type) VALUES ('sent')")
	s.awaitEventTypes("relisted", "sent")
	s.command(p, "verify") // waits for the checkpoint
	env.Stop(t, bridge)

	s.configure("wal", s.url, fixtureConfig)
	s.exec("ALTER PUBLICATION tidegate DROP TABLE relisted")
	env.Stop(t, s.run(p))
	return s
}

// loseEvents lets the bridge of a program record that the stream has dropped four messages before a consumer read them.
func loseEvents(t *testing.T, p *testkit.Program) *system {
	t.Helper()
	s := withSmallStream(t, "poll", fixtureConfig)
	consumer, err := s.stream(stream).CreateConsumer(t.Context(), lateConsumer)
	must(t, err)
	for range 5 + 4 {
		_, err := s.js.Publish(t.Context(), "outbox.other", nil)
		must(t, err)
	}
	bridge := s.run(p)
	testkit.Eventually(t, timeout, func() bool {
		_, err := s.stream("KV_"+consumersRecord.bucket).GetLastMsgForSubject(t.Context(), "$KV."+consumersRecord.bucket+"."+consumersRecord.key)
		return err == nil
	}, "the bridge records the consumer")
	env.Stop(t, bridge)
	s.finishMessages(consumer)
	return s.system
}

// deleteLostRow lets the bridge of a program miss the rows 1 and 3, and notice that the first is deleted.
func deleteLostRow(t *testing.T, p *testkit.Program) *system {
	t.Helper()
	s := loseRow(t, p)
	s.exec("DELETE FROM serial_outbox WHERE id = 1;" + insertHiddenRow)
	bridge := s.start(p, "run")
	s.awaitVerified("lost", `"lost":{"rows":1`)
	s.awaitVerified("lost", `"watched":{"ids":["3"]`)
	env.Stop(t, bridge)
	return s
}

// lendOutbox lets the bridge of a program publish one row of relisted, leave that outbox to another relay, and take it back.
func lendOutbox(t *testing.T, p *testkit.Program) *system {
	t.Helper()
	s := leaveOutbox(t, p, markedTable, markedConfig)
	s.exec("INSERT INTO relisted (event_type, sent) VALUES ('theirs', true), ('unsent', false)")

	s.exec("ALTER PUBLICATION tidegate ADD TABLE relisted")
	s.configure("wal", s.url, markedConfig)
	env.Stop(t, s.run(p))
	return s.system
}

// interruptDelivery kills tidegate deliver while it sends a parked event, and offers its lease because the application is down.
func interruptDelivery(t *testing.T, p *testkit.Program) *system {
	t.Helper()
	s := withSmallStream(t, "poll", fixtureConfig)
	var hangs, down atomic.Bool
	held := make(chan struct{}, 1)
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice that the client has gone
		switch {
		case down.Load():
			w.WriteHeader(http.StatusBadGateway)
		case r.Header.Get(eventTypeHeader) != "parked":
			w.WriteHeader(http.StatusNoContent)
		case hangs.CompareAndSwap(true, false):
			held <- struct{}{}
			<-r.Context().Done()
		default:
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	t.Cleanup(app.Close)

	bridge := s.run(p)
	command := s.deliver(p, app.URL, "--create-tables", "--attempts=1", "--timeout=10m")
	for _, eventType := range []string{"done", "parked", "behind"} {
		s.insertSerialRow(eventType, "0")
	}
	s.awaitTrue("SELECT to_regclass('tidegate_inbox.parked') IS NOT NULL")
	s.awaitTrue("SELECT count(*) = 2 FROM tidegate_inbox.parked")

	hangs.Store(true)
	s.exec("UPDATE tidegate_inbox.parked SET retry_at = now()")
	testkit.Eventually(t, timeout, func() bool { return len(held) > 0 }, "the parked event is under way")

	down.Store(true)
	s.exec("INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '2', 'other', '{}')")
	s.awaitTrue("SELECT waits_for->>'cause' IS NOT NULL AND beat > now() + interval '1 hour' FROM tidegate_inbox.reader")
	command.Kill(t)
	s.awaitTrue("SELECT count(*) = 1 FROM tidegate_inbox.parked WHERE retry_at = 'epoch'")
	env.Stop(t, bridge)
	return s.system
}
