//go:build upgrade && record

package upgrade_test

import (
	"encoding/json"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestRecordFormat3 writes the fixtures with the released programs: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordFormat3'.
func TestRecordFormat3(t *testing.T) {
	released := format3.program(t, "tidegate")
	t.Run("tables", func(t *testing.T) {
		s := newSystem(t, "wal", tablesConfig)
		s.killDuringCopy(released)
		s.save("tables", state{Streams: s.savedStreams()}, "carts", "prices")
	})

	t.Run("mapped", func(t *testing.T) {
		s := &installation{system: newSystem(t, "poll", mappedConfig), kind: "poll"}
		s.exec(mappedTable)
		for second, key := range []string{"relayed-1", "between", "relayed-2", "foreign", "first"} {
			s.insertMapped(key, retried, second, 1)
		}
		s.exec("UPDATE mapped SET status = 'SENT' WHERE key LIKE 'relayed%'; UPDATE mapped SET queue = 'other' WHERE key = 'foreign'")
		bridge := s.run(released)
		s.awaitTrue("SELECT count(*) = 4 FROM mapped WHERE status = 'SENT'")
		s.limitMessages(maxMessage)
		s.insertMapped("large", retried, 10, maxMessage)
		s.insertMapped("waiting", retried, 11, 1)
		testkit.Eventually(t, timeout, func() bool { return len(s.listed(released, "parked")) == 1 }, "a row is parked")
		s.killBeforeMarking(bridge, "mapped", func() { s.insertMapped("unmarked", "interrupted", 12, 1) })
		s.limitMessages(-1)
		s.save("mapped", state{Parked: s.shown(released), Streams: s.savedStreams()}, "mapped")
	})

	t.Run("inbox", func(t *testing.T) {
		s := &installation{system: newSystem(t, "poll", fixtureConfig), kind: "poll"}
		s.exec(serialTable + ";" + appliedTable + "; ALTER TABLE applied ADD CHECK (aggregate_id <> '0')")
		s.run(released)
		consumer := format3.program(t, "consumer")
		frozen := s.consume(consumer, partitioned)
		const (
			insert     = "INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n, 'changed', '{}' FROM generate_series(0, 7) n"
			partitions = " FROM tidegate_inbox.sharing, jsonb_to_recordset(state->'partitions') AS p (owner text, seq int)"
		)
		s.exec(insert)
		s.awaitTrue("SELECT count(*) = 7 FROM applied")
		other := s.consume(consumer, partitioned)
		s.awaitTrue("SELECT count(DISTINCT owner) = 2 AND count(owner) = 4 AND min(seq) = 8" + partitions)
		frozen.Signal(t, syscall.SIGSTOP)
		s.exec(insert + ", generate_series(1, 2) round ORDER BY round")
		s.awaitTrue("SELECT min(seq) = 8 AND max(seq) = 24" + partitions)
		other.Kill(t)
		frozen.Kill(t)
		streams := slices.DeleteFunc(s.savedStreams(), func(saved savedStream) bool { return saved.Config.Name != stream })
		s.save("inbox", state{Streams: streams}, "serial_outbox", "applied",
			"tidegate_inbox.reader", "tidegate_inbox.active", "tidegate_inbox.sharing", "tidegate_inbox.processed", "tidegate_inbox.parked")
	})
}

// save adds the rows of tables to a fixture, and writes it.
func (s *system) save(name string, f state, tables ...string) {
	s.Helper()
	f.Rows = map[string]json.RawMessage{}
	for _, table := range tables {
		f.Rows[table] = testkit.Value[json.RawMessage](s, s.url, "SELECT json_agg(r) FROM "+table+" r")
	}
	text, err := json.MarshalIndent(f, "", " ")
	must(s, err)
	must(s, os.WriteFile(statePath(name), append(text, '\n'), 0o644))
}
