//go:build upgrade && record

package upgrade_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestRecordRelease030 writes the fixtures with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease030'.
func TestRecordRelease030(t *testing.T) {
	released := release030.program(t, "tidegate")
	t.Run("gap", func(t *testing.T) {
		s := &installation{system: newSystem(t, "wal", fixtureConfig), kind: "wal"}
		s.exec(serialTable)
		s.nats.Stream(t, jetstream.StreamConfig{Name: stream, Subjects: []string{"outbox.>"}, MaxMsgs: gapStreamHolds, Duplicates: duplicateWindow})
		publish := func(stage int) {
			bridge, xid := s.run(released), gapStages[stage].xid
			s.advanceTo(xid)
			s.insertSerialRow(gapStages[stage].rows[0], "0")
			s.advanceTo(xid + gapSlack)
			testkit.Eventually(t, timeout, func() bool {
				var checkpoint struct{ Horizon struct{ XID int } }
				s.read(checkpointRecord, &checkpoint)
				return checkpoint.Horizon.XID >= xid+gapSlack
			}, "the horizon passes the row")
			env.Stop(t, bridge)
		}
		publish(0)
		s.advanceTo(gapStages[1].xid)
		s.exec("ALTER PUBLICATION tidegate SET (publish = 'update')")
		s.insertSerialRow("skipped", "0")
		s.insertSerialRow("skipped_backdated", "3 days")
		s.exec("ALTER PUBLICATION tidegate SET (publish = 'insert')")
		s.advanceTo(gapStages[1].xid + gapSlack)
		s.command(released, "accept", "--yes")
		publish(2)
		s.awaitEventTypes("1", "before after")
		s.save("gap", state{Streams: s.savedStreams()}, "serial_outbox")
	})

	for _, kind := range []string{"wal", "poll"} {
		t.Run("owner-"+kind, func(t *testing.T) {
			s := &installation{system: newSystem(t, kind, fixtureConfig), kind: kind}
			s.exec(serialTable)
			bridge := s.run(released)
			s.insertSerialRow("first", "0")
			s.awaitEventTypes("1", "first")
			rival := &system{TB: t, url: testkit.Postgres(t).PlainDatabase(t), nats: s.nats}
			rival.configure(kind, rival.url, fixtureConfig)
			rival.exec(serialTable)
			rival.checkEnd(rival.start(released, "run"), 7, "is being published from")
			env.Stop(t, bridge)
			s.save("owner-"+kind, state{Streams: s.savedStreams()}, "serial_outbox")
		})
	}

	t.Run("due", func(t *testing.T) {
		s := &installation{system: newSystem(t, "poll", dueConfig), kind: "poll"}
		s.exec(dueTable)
		insert := func(aggregate, values string) {
			s.exec(`INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, payload, due_at, created_at)
				SELECT 'order', $1, name, to_jsonb(repeat('x', bytes)), due::timestamptz, $2 FROM (VALUES `+values+`) v (name, due, bytes)`, aggregate, longAgo)
		}
		insert(retried, "('future', '2200-01-01Z', 1), ('late', '2020-01-03Z', 1), ('early', '2020-01-02Z', 1), ('undated', NULL, 1)")
		bridge := s.run(released)
		s.awaitTrue("SELECT count(published_at) = 3 FROM serial_outbox")
		s.limitMessages(maxMessage)
		insert(retried, "('large', '2020-01-04Z', 2000), ('waiting', '2020-01-05Z', 1)")
		testkit.Eventually(t, timeout, func() bool { return len(s.listed(released, "parked")) == 1 }, "a row is parked")
		s.killBeforeMarking(bridge, "serial_outbox", func() { insert("interrupted", "('unmarked_dated', '2020-01-06Z', 1), ('unmarked', NULL, 1)") })
		s.awaitEventTypes("interrupted", "unmarked unmarked_dated")
		s.limitMessages(-1)
		s.save("due", state{Parked: s.shown(released), Streams: s.savedStreams()}, "serial_outbox")
	})

	t.Run("alias", func(t *testing.T) {
		s := &installation{system: newSystem(t, "wal", aliasConfig), kind: "wal"}
		s.exec(aliasTable + "; INSERT INTO piers VALUES ('acme', 1, 'Ada'), ('acme', 2, 'Ben'), ('zenith', 3, 'Cem')")
		bridge := s.start(released, "run")
		bridge.WaitLog(t, timeout, "existing rows copied")
		s.limitMessages(maxMessage)
		s.exec("UPDATE piers SET owner_name = repeat('x', $1) WHERE id = 3", maxMessage)
		testkit.Eventually(t, timeout, func() bool { return len(s.listed(released, "parked")) == 1 }, "a change is parked")
		env.Stop(t, bridge)
		s.limitMessages(-1)
		s.save("alias", state{Parked: s.shown(released), Streams: s.savedStreams()}, "piers")
	})
}
