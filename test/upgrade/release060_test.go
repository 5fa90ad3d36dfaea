package upgrade_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// These tests open what release 0.6.0 has added to format 3. record060_test.go writes the fixtures, with the steps of records_test.go.
// The SQL, the configurations and the transaction id in this file belong to them, and must not change without them.

var (
	verifiedRecord  = record{"tidegate_parked", "answer." + source + ".verified.*"}
	consumersRecord = record{"tidegate_parked", "answer." + source + ".consumers.history"}
)

const (
	verifiedConfig = "slot: {verify_interval: 1s}\noutboxes: [{table: public.serial_outbox, order_by: id, only: {aggregate_type: [order]}}]\n"
	// laterXID is above the transaction ids in the fixtures.
	laterXID = 3000
)

func TestMissingRowOfRelease060IsRecovered(t *testing.T) {
	t.Parallel()
	restoreVerified(t, "verified").checkVerificationContinues(testkit.Binary(t))
}

// restoreVerified restores a fixture with a record of verification, and fits that record to the new servers.
func restoreVerified(t *testing.T, fixture string) *system {
	t.Helper()
	s := newSystem(t, "wal", verifiedConfig)
	s.exec(serialTable)
	f := s.restoreStreams(fixture)
	s.restoreRows(f)
	s.exec("SELECT setval('serial_outbox_id_seq', max(id)) FROM serial_outbox")
	s.advanceTo(laterXID)
	s.replaceSlot(f, serialPublication)
	s.setOwnerSeen("wal", longAgo)

	var verified struct {
		Scope         map[string]any
		StreamCreated string `json:"stream_created"`
	}
	s.read(verifiedRecord, &verified)
	keys := verified.Scope["keys"].(map[string]any)
	keys["database"] = testkit.Value[uint32](t, s.url, "SELECT oid FROM pg_database WHERE datname = current_database()")
	keys["relation"] = testkit.Value[uint32](t, s.url, "SELECT 'serial_outbox'::regclass::oid")
	s.setField(verifiedRecord, "scope", verified.Scope)
	if verified.StreamCreated != "" {
		s.setField(verifiedRecord, "stream_created", s.stream(stream).CachedInfo().Created)
	}
	return s
}

// checkVerificationContinues follows loseRow. A program must add to the evidence, and publish the row that only the record shows as missing.
func (s *system) checkVerificationContinues(p *testkit.Program) {
	s.Helper()
	var before, after map[string]any
	s.read(verifiedRecord, &before)
	s.insertSerialRow("later", "0")
	s.start(p, "run")
	s.awaitVerified("later", `"found":2`)
	s.read(verifiedRecord, &after)
	for _, field := range []string{"scope", "only", "since", "missing"} {
		checkContains(s, field, after[field], before[field])
	}
	s.expireMessages()
	s.command(p, "recover", "--yes")
	s.awaitEventTypes("1", "lost")
	if left := s.entry(verifiedRecord).Data; strings.Contains(string(left), `"ids"`) {
		s.Errorf("a row is still missing: %s", left)
	}
}

// awaitVerified waits until the record of verification has a text, because a row was compared.
func (s *system) awaitVerified(row, text string) {
	s.Helper()
	testkit.Eventually(s, timeout, func() bool { return strings.Contains(string(s.entry(verifiedRecord).Data), text) }, "the row %q is compared", row)
}

// expireMessages displaces all messages from a stream with max_msgs.
func (s *system) expireMessages() {
	s.Helper()
	for range s.stream(stream).CachedInfo().Config.MaxMsgs {
		_, err := s.js.Publish(s.Context(), "outbox.other", nil)
		must(s, err)
	}
}

const (
	relistedTable = `CREATE TABLE relisted (id bigserial PRIMARY KEY, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT 'relisted',
		event_type text, payload jsonb, created_at timestamptz NOT NULL DEFAULT now())`
	relistedConfig = "outboxes: [{table: public.serial_outbox, order_by: id}, {table: public.relisted, order_by: id}]\n"
)

func TestOutboxThatRelease060HasLeftRejoins(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "wal", fixtureConfig)
	s.exec(serialTable + ";" + relistedTable)
	f := s.restoreStreams("left")
	s.restoreRows(f)
	s.advanceTo(laterXID)
	s.replaceSlot(f, serialPublication)
	s.setOwnerSeen("wal", longAgo)
	today := testkit.Binary(t)
	bridge := s.start(today, "run") // it writes the catalog again, without which no outbox counts as added
	testkit.Eventually(t, timeout, func() bool { return strings.Contains(string(s.entry(checkpointRecord).Data), `"catalog"`) }, "the catalog is saved")
	env.Stop(t, bridge)
	s.checkOutboxRejoins(today)
}

// checkOutboxRejoins follows removeOutbox. Only the boundary shows which of the two rows was published.
func (s *system) checkOutboxRejoins(p *testkit.Program) {
	s.Helper()
	s.expireMessages()
	s.exec("ALTER PUBLICATION tidegate ADD TABLE relisted")
	s.configure("wal", s.url, relistedConfig)
	s.start(p, "run").WaitLog(s, timeout, `"msg":"streaming"`)
	s.command(p, "recover", "--yes")
	s.awaitEventTypes("relisted", "unsent")
}

var lateConsumer = jetstream.ConsumerConfig{Durable: "late", AckPolicy: jetstream.AckExplicitPolicy}

// A loss is forgotten after six hours, so the times of the record move to the present. A new consumer stands for the recorded one.
func TestLossOfAConsumerUnderRelease060IsRemembered(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "poll", fixtureConfig)
	s.exec(serialTable)
	s.restoreStreams("consumers")
	s.setOwnerSeen("poll", longAgo)
	consumer, err := s.stream(stream).CreateConsumer(t.Context(), lateConsumer)
	must(t, err)
	s.finishMessages(consumer)

	entry := s.entry(consumersRecord)
	var histories map[string]struct{ Created time.Time }
	must(t, json.Unmarshal(entry.Data, &histories))
	var shift time.Duration
	for _, h := range histories {
		shift = consumer.CachedInfo().Created.Sub(h.Created)
	}
	moved := regexp.MustCompile(`20\d\d-[\d-]+T[^"]+`).ReplaceAllStringFunc(string(entry.Data), func(text string) string {
		at, err := time.Parse(time.RFC3339Nano, text)
		must(t, err)
		return at.Add(shift).Format(time.RFC3339Nano)
	})
	_, err = s.js.Publish(t.Context(), entry.Subject, []byte(moved))
	must(t, err)
	s.checkLossIsRemembered(testkit.Binary(t))
}

// finishMessages acknowledges all that a consumer has yet to read.
func (s *system) finishMessages(consumer jetstream.Consumer) {
	s.Helper()
	info, err := consumer.Info(s.Context())
	must(s, err)
	for range info.NumPending {
		m, err := consumer.Next(jetstream.FetchMaxWait(timeout))
		must(s, err)
		must(s, m.DoubleAck(s.Context()))
	}
}

// checkLossIsRemembered follows loseEvents. The consumer has caught up, so only the record shows its loss: first as it was left, and then
// as the bridge of a program has written it again. The count is an upper bound: the four of the record, and the five read since.
func (s *system) checkLossIsRemembered(p *testkit.Program) {
	s.Helper()
	check := func() {
		s.Helper()
		s.checkEnd(s.start(p, "consumers", "--json"), 3, `"name": "late"`, `"behind": 0,`, `"lost": true`, `"dropped_at_most": 9,`)
	}
	check()
	left := s.entry(consumersRecord).Sequence
	bridge := s.start(p, "run")
	testkit.Eventually(s, timeout, func() bool { return s.entry(consumersRecord).Sequence > left }, "the bridge records the consumer")
	env.Stop(s, bridge)
	check()
}
