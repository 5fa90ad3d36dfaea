//go:build upgrade && record

package upgrade_test

import (
	"os"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestRecordRelease0130 writes the fixtures with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease0130'.
func TestRecordRelease0130(t *testing.T) {
	released := release0130.program(t, "tidegate")
	t.Run("migrations", func(t *testing.T) {
		write := func(name string, args ...string) {
			code, out := released.Run(t, timeout, testkit.Call{Args: append([]string{"migrate"}, args...)})
			if code != 0 {
				t.Fatalf("exit code %d:\n%s", code, out)
			}
			must(t, os.WriteFile("../../migrations/testdata/"+name+".sql", []byte(out), 0o644))
		}
		write("release0130", "sql")
		s := newFeatures(t)
		s.exec("CREATE TABLE orders (id int PRIMARY KEY, total int, version int)")
		write("release0130_capture", "capture", "public.orders", "--columns=total", "--version-column=version", "--sql", "--url", s.url)
	})

	t.Run("dropped", func(t *testing.T) {
		const outboxes = `outboxes:
  - {table: public.serial_outbox, order_by: id}
  - {table: public.relisted, order_by: id}
  - {table: public.feature_outbox, kind: feature, feature: {table: public.features}, geometry: wal}
`
		s := &installation{system: newFeatures(t), kind: "wal"}
		s.configure("wal", s.url, outboxes+"  - {table: public.outbox}\n")
		s.exec(serialTable + ";" + relistedTable + "; ALTER TABLE features REPLICA IDENTITY FULL")
		bridge := s.run(released)
		s.insertSerialRow("remaining", "0")
		s.awaitEventTypes("1", "remaining")
		for _, step := range []struct {
			limit int64
			text  string
		}{{10, `"holds":true`}, {-1, `"held_up_to":`}, {10, `"holds":true`}} {
			env.Stop(t, bridge) // a start checks the stream at once
			config := s.stream(stream).CachedInfo().Config
			config.MaxMsgsPerSubject = step.limit
			_, err := s.js.UpdateStream(t.Context(), config)
			must(t, err)
			bridge = s.run(released)
			s.insertSerialRow("limited", "0")
			s.awaitText(checkpointRecord, step.text)
		}

		// The catalog keeps a removed outbox while that has a parked row.
		s.limitMessages(maxMessage)
		s.exec("INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '2', 'large', to_jsonb(repeat('x', $1)))", maxMessage)
		testkit.Eventually(t, timeout, func() bool { return len(s.listed(released, "parked")) == 1 }, "a row is parked")
		s.exec("DROP TABLE relisted, outbox")
		s.awaitText(checkpointRecord, `"dropped_before":`)
		env.Stop(t, bridge)

		must(t, s.stream(stream).DeleteMsg(t.Context(), s.lastSequence()))
		s.configure("wal", s.url, outboxes)
		bridge = s.run(released)
		s.awaitText(checkpointRecord, `"removed":`)
		s.awaitText(checkpointRecord, `"remaining_at":`)
		env.Stop(t, bridge)
		for _, field := range strings.Fields("committed_by last_at deleted remaining_at holds held_up_to features uncounted removed dropped_before") {
			s.awaitText(checkpointRecord, `"`+field+`":`)
		}
		s.save("dropped", state{Streams: s.savedStreams()})
	})

	t.Run("stale", func(t *testing.T) {
		s := withSmallStream(t, "wal", staleConfig)
		bridge := s.run(released)
		s.exec(`INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'stale', '{}');
			UPDATE serial_outbox SET payload = '{"total": 1}'`)
		s.awaitText(verifiedRecord, `"stale":`)
		s.awaitText(verifiedRecord, `"found":1`)
		env.Stop(t, bridge)
		s.save("stale", state{Streams: s.savedStreams()}, "serial_outbox")
	})

	t.Run("keyed", func(t *testing.T) {
		s := &installation{system: newSystem(t, "wal", keyedConfig), kind: "wal"}
		s.exec(keyedTable)
		bridge := s.run(released)
		s.limitMessages(maxMessage)
		insert := func(id, aggregate, eventType string, bytes int) {
			s.exec("INSERT INTO keyed VALUES ($1, DEFAULT, $2, $3, to_jsonb(repeat('x', $4)))", id, aggregate, eventType, bytes)
		}
		awaitParked := func(aggregate string) {
			testkit.Eventually(t, timeout, func() bool { return len(s.listed(released, "parked", aggregate)) == 1 }, "a row of %s is parked", aggregate)
		}

		insert(strings.Repeat("long", 1100), "long", "large", 1)
		awaitParked("long")
		s.command(released, "parked", "discard", "--yes", "--aggregate", "order/long", "--timeout=1m")

		insert("reused", "reused", "large", maxMessage)
		awaitParked("reused")
		s.exec("DELETE FROM keyed WHERE id = 'reused'")
		insert("reused", "other", "later", 1)
		s.awaitEventTypes("other", "later")

		s.exec("ALTER TABLE keyed RENAME payload TO body")
		insert("unmapped-1", "unmapped-1", "first", 1)
		insert("unmapped-2", "unmapped-2", "second", 1)
		testkit.Eventually(t, timeout, func() bool { return len(s.listed(released, "parked,waiting")) == 3 }, "both rows are parked")
		s.checkEnd(s.start(released, "parked", "retry", "public.keyed:unmapped-1", "--timeout=1m"), 3)
		env.Stop(t, bridge)
		s.exec("ALTER TABLE keyed RENAME body TO payload")
		s.save("keyed", state{Parked: s.shown(released), Streams: s.savedStreams()}, "keyed")
	})

	t.Run("features", func(t *testing.T) {
		s := &installation{system: newFeatures(t), kind: "poll"}
		bridge := s.run(released)
		s.awaitText(pollMappingRecord, `"features":`)
		env.Stop(t, bridge)
		s.save("features", state{Streams: s.savedStreams()})
	})

	t.Run("subjects", func(t *testing.T) {
		s := &installation{system: withMappedSubjects(t), kind: "poll"}
		bridge := s.run(released)
		s.insertSerialRow("tried", "0")
		s.awaitTrue(allMarked)
		s.awaitText(record{"tidegate_parked", "answer." + source + ".subjects.mapped"}, `"accepted":`)
		env.Stop(t, bridge)
		s.save("subjects", state{Streams: s.savedStreams()}, "serial_outbox")
	})
}
