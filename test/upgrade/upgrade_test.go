//go:build upgrade

package upgrade_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// The tables are migrated while the release's bridge is still running, as docs/upgrade.md says, or only after today's has started.
func TestUpgradeFromFormat1LosesNothing(t *testing.T) {
	t.Parallel()
	for name, migrateFirst := range map[string]bool{"migrate first": true, "migrate last": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := install(t, format1, "wal")
			s.undated = true
			bridge := s.runWithParkedRows()
			s.insert("repaired", "created", 1)
			s.insert("repaired", "changed", 2)
			end := s.write(announceMove)
			s.awaitProgress()
			if migrateFirst {
				s.migrate(s.today, "up")
				// The permissions in NATS have to wait: today's do not allow the reply subjects of this bridge.
				leastprivilege.RunScript(t, s.url, s.initOutput(s.today, "--sql"))
				s.awaitProgress()
			}
			s.killDuringRepair(bridge, "repaired")

			s.upgrade()
			s.exec("SELECT tidegate.emit('order', 'emitted', 'created', '{}')")
			end()
			s.finish()
		})
	}
}

func TestUpgradeFromFormat2Or3LosesNothing(t *testing.T) {
	t.Parallel()
	consumer := testkit.Build(t, "/test/upgrade/consumer")
	eachRelease(t, since(t, format2), func(t *testing.T, from release, kind string) {
		install(t, from, kind).replaceUnderLoad(from.program(t, "consumer"), consumer)
	})
}

// A bridge takes a change of its publication for drift, and another replica identity changes what the application writes to the WAL.
func TestTodaysScriptLeavesARunningSourceAsItIs(t *testing.T) {
	t.Parallel()
	const state = `SELECT concat(ARRAY(SELECT xmin FROM pg_publication ORDER BY oid),
		ARRAY(SELECT relreplident FROM pg_class WHERE relname IN ('outbox', 'serial_outbox', 'feature_outbox', 'features') ORDER BY oid))`
	s := install(t, onlyLast(t)[0], "wal")
	bridge, end := s.run(s.old), s.write(announceMove)
	before := testkit.Value[string](t, s.url, state)
	s.grant(s.today)
	s.awaitProgress()
	env.Stop(t, bridge)

	s.run(s.today)
	s.grant(s.today)
	s.awaitProgress()
	end()
	s.finish()
	if after := testkit.Value[string](t, s.url, state); after != before {
		t.Errorf("publications and identities were %s, and are %s", before, after)
	}
}

// The programs swap roles: today's writes all state, and the release continues with it.
func TestGoingBackToTheLastReleaseLosesNothing(t *testing.T) {
	t.Parallel()
	consumer := testkit.Build(t, "/test/upgrade/consumer")
	eachRelease(t, onlyLast(t), func(t *testing.T, to release, kind string) {
		s := install(t, to, kind)
		s.migrate(s.today, "up")
		s.grant(s.today)
		s.old, s.today = s.today, s.old
		s.replaceUnderLoad(consumer, to.program(t, "consumer"))
	})
}

// replaceUnderLoad replaces s.old by s.today, and one consumer by another. Both are killed with events parked. The capture triggers of s.old
// write events throughout.
func (s *installation) replaceUnderLoad(oldConsumer, newConsumer *testkit.Program) {
	s.exec("CREATE TABLE carts (id int PRIMARY KEY, total int NOT NULL DEFAULT 0); INSERT INTO carts SELECT generate_series(0, 4)")
	s.exec(appliedTable + "; ALTER TABLE applied ADD CONSTRAINT fails CHECK ((aggregate_type, aggregate_id) <> ('carts', '0'))")
	capture := func(p *testkit.Program) {
		s.migrate(p, "capture", "public.features")
		s.migrate(p, "capture", "public.carts", "--columns", "total")
	}
	capture(s.old)
	bridge := s.runWithParkedRows()
	consumer := s.consume(oldConsumer, s.from.subjects...)
	end := s.write(moveFeature, "UPDATE carts SET total = total + 1 WHERE id = $1::int % 5")
	s.awaitTrue("SELECT count(*) > 500 FROM applied")
	s.awaitTrue("SELECT count(*) > 2 FROM tidegate_inbox.parked")
	consumer.Kill(s)
	s.kill(bridge)

	s.exec("ALTER TABLE applied DROP CONSTRAINT fails")
	s.consume(newConsumer, s.from.subjects...)
	s.upgrade()
	capture(s.today)
	s.awaitProgress()
	end()
	s.finish()
	s.awaitTrue("SELECT count(*) = (SELECT sum(total) FROM carts) FROM outbox WHERE aggregate_type = 'carts'")
	s.awaitTrue("SELECT count(*) = (SELECT sum(version - 1) FROM features) FROM feature_outbox WHERE event_type = 'changed'")
	s.awaitAll("inbox", s.applied)
}

// The last release and today's program take over from each other, after a kill and after a clean stop. Each resolves rows that the other has
// parked, at the request of the other's command. With polling, both publish at the same time.
func TestRollingUpgradeLosesNothing(t *testing.T) {
	t.Parallel()
	eachRelease(t, onlyLast(t), func(t *testing.T, from release, kind string) {
		s := install(t, from, kind)
		active := s.run(s.old)
		s.park(retried, discarded)
		end := s.write(announceMove)
		takeOver := func(next *testkit.Program, stop func(*testkit.Process)) {
			standby := s.start(next, "run")
			standby.WaitReady(t, timeout)
			s.awaitProgress()
			stop(active)
			active = standby
			s.awaitActive(active)
			s.awaitProgress()
		}
		cleanly := func(p *testkit.Process) { env.Stop(t, p) }

		s.migrate(s.today, "up")
		s.grant(s.today)
		takeOver(s.today, s.kill)
		s.discard(s.old, discarded)
		s.park("retried-by-release", "discarded-by-release")

		takeOver(s.old, s.kill)
		s.limitMessages(-1)
		s.retry(s.today, "retried-by-release")
		s.discard(s.today, "discarded-by-release")

		takeOver(s.today, cleanly)
		takeOver(s.old, cleanly)
		takeOver(s.today, cleanly)
		s.retry(s.old, retried)
		end()
		s.finish()
		s.command(s.old, "verify", "--all")
	})
}

// runWithParkedRows starts the release's bridge, and returns when it has parked and discarded rows.
func (s *installation) runWithParkedRows() *testkit.Process {
	s.Helper()
	s.env = map[string]string{"TIDEGATE_PUBLISH_MAX_ROW": "64KiB"}
	bridge := s.run(s.old)
	s.env = nil
	s.parkFeature()
	s.insert(retried, "created", 1)
	s.park(retried, discarded, discardedBefore, retryRequested, discardRequested, withoutValues)
	s.discard(s.old, discardedBefore)
	return bridge
}

// upgrade replaces the killed bridge of runWithParkedRows by today's, with the same configuration, and resolves the parked rows.
func (s *installation) upgrade() {
	s.Helper()
	s.leaveRequests()
	checkListed := s.rememberListed()

	s.command(s.today, "config", "check")
	s.grant(s.today)
	s.killFirstStarts()
	s.awaitDuplicateWindow()
	s.run(s.today)
	s.migrate(s.today, "up")
	s.awaitProgress()

	checkListed()
	s.retry(s.today, retried)
	s.retry(s.today, withoutValues)
	s.retry(s.today, parkedFeature)
	s.discard(s.today, discarded)
}
