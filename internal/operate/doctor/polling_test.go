package doctor_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// usePolling sets source.kind to poll, and prepares the outbox so that no check fails.
func (s *setup) usePolling() {
	s.set("source.kind", "poll")
	s.exec("ALTER TABLE outbox ADD COLUMN published_at timestamptz")
	for _, f := range s.runDoctor() {
		for _, step := range f.Fix {
			if f.Check == "polling" && step.Kind == doctor.SQL {
				s.apply(step)
			}
		}
	}
}

// partition replaces the outbox by a partitioned one without indexes.
func (s *setup) partition() {
	s.exec(`ALTER TABLE outbox RENAME TO plain; CREATE TABLE outbox (LIKE plain INCLUDING DEFAULTS INCLUDING IDENTITY) PARTITION BY RANGE (created_at);
		CREATE TABLE rest PARTITION OF outbox DEFAULT; DROP TABLE plain`)
}

// likeMigrate gives the outbox the columns of migrate's.
func (s *setup) likeMigrate() {
	s.exec(`ALTER TABLE outbox ADD seq bigint GENERATED ALWAYS AS IDENTITY UNIQUE, ADD aggregate_version bigint, ADD headers jsonb, ADD traceparent text`)
}

// drawSeqAtCommit polls an outbox that has the trigger for that.
func (s *setup) drawSeqAtCommit() {
	s.likeMigrate()
	s.usePolling()
	s.apply(s.find(s.runDoctor(), noCommitOrder()).Fix[0])
}

func noCommitOrder() expected {
	return expected{check: "order", object: "outbox", level: doctor.Warn, seen: "does not draw seq at the commit"}
}

func outdatedCommitOrder() expected {
	return expected{check: "order", object: "outbox", level: doctor.Warn, seen: "is not enabled ALWAYS"}
}

func TestProposedFixesResolvePollingProblems(t *testing.T) {
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "p", true, []fixCase{
		{name: "no column published_at", do: func(s *setup) {
			s.usePolling()
			s.exec("ALTER TABLE outbox DROP COLUMN published_at")
		}, want: expected{check: "polling", object: "outbox", level: doctor.Fail, seen: "no column published_at"}},
		{name: "no index", do: func(s *setup) {
			s.usePolling()
			s.exec("DROP INDEX outbox_unpublished_idx")
		}, want: expected{check: "polling", object: "outbox", level: doctor.Warn, seen: "no index of unpublished rows"}},
		{name: "another index has the name", do: func(s *setup) {
			s.usePolling()
			s.exec("DROP INDEX outbox_unpublished_idx; CREATE INDEX outbox_unpublished_idx ON outbox (created_at)")
		}, want: expected{check: "polling", object: "outbox", level: doctor.Warn, seen: "no index of unpublished rows"}},
		{name: "no index, a large partition", do: func(s *setup) {
			s.usePolling()
			s.partition()
			s.exec(`ALTER TABLE rest SET (fillfactor = 10);
				INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', '1', repeat('e', 900) FROM generate_series(1, 2100)`)
		}, want: expected{check: "polling", object: "outbox", level: doctor.Warn, seen: "no index of unpublished rows"}},
		{name: "partitioned, seq is no integer", do: func(s *setup) {
			s.usePolling()
			s.partition()
			s.insert()
			s.exec("ALTER TABLE outbox ADD COLUMN seq text")
		}, want: expected{check: "polling", object: "outbox", level: doctor.Fail, seen: "no integer column orders its rows"}},
		{name: "seq is no integer", do: func(s *setup) {
			s.usePolling()
			s.exec("ALTER TABLE outbox ADD COLUMN seq text")
		}, want: expected{check: "polling", object: "outbox", level: doctor.Fail, seen: "no integer column orders its rows"}},
		{name: "no ordering column", do: func(s *setup) {
			s.usePolling()
			s.exec("DROP INDEX outbox_unpublished_idx; ALTER TABLE outbox ALTER COLUMN id DROP IDENTITY; ALTER TABLE outbox ALTER COLUMN id TYPE text")
		}, want: expected{check: "polling", object: "outbox", level: doctor.Fail, seen: "no integer column orders its rows"}},
		{name: "sequence with a cache", do: func(s *setup) {
			s.usePolling()
			s.exec("ALTER TABLE outbox ALTER COLUMN id SET CACHE 50")
		}, want: expected{check: "order", object: "outbox", level: doctor.Warn, seen: "take several values of id at once"}},
		{name: "partitioned, no column grows", do: func(s *setup) {
			s.usePolling()
			s.partition()
			s.insert()
			s.exec("ALTER TABLE outbox ALTER id DROP IDENTITY; ALTER TABLE outbox ALTER id SET DEFAULT random() * 1e9")
			s.set("outboxes[0].order_by", "event_type")
		}, want: expected{check: "order", object: "outbox", level: doctor.Warn, seen: "no sequence fills column event_type"}},
		{name: "seq is drawn at the insert", do: func(s *setup) {
			s.likeMigrate()
			s.usePolling()
		}, want: noCommitOrder()},
		{name: "the trigger is disabled", do: func(s *setup) {
			s.drawSeqAtCommit()
			s.exec("ALTER TABLE outbox DISABLE TRIGGER tidegate_commit_order")
		}, want: noCommitOrder()},
		{name: "the deferred trigger is gone", do: func(s *setup) {
			s.drawSeqAtCommit()
			s.exec("DROP TRIGGER tidegate_commit_order ON outbox")
		}, want: noCommitOrder()},
		{name: "the trigger of the commit order does not always fire", do: func(s *setup) {
			s.drawSeqAtCommit()
			s.exec("ALTER TABLE outbox ENABLE TRIGGER tidegate_commit_order")
		}, want: outdatedCommitOrder()},
		{name: "a slot has polling's trigger", do: func(s *setup) {
			s.drawSeqAtCommit()
			s.set("source.kind", "wal")
			s.createPublication(false)
		}, want: expected{check: "order", object: "outbox", level: doctor.Warn, seen: "only polling by seq needs"}},
		{name: "no privileges", do: func(s *setup) {
			s.usePolling()
			s.useRole("")
		}, want: expected{check: "polling", object: "outbox", level: doctor.Fail, seen: "may not read and mark its rows"}},
		{name: "no DELETE privilege", do: func(s *setup) {
			s.set("poll.published", "delete")
			s.usePolling()
			role := s.useRole("")
			s.exec("GRANT SELECT, UPDATE ON outbox TO " + role)
		}, want: expected{check: "polling", object: "outbox", level: doctor.Fail, seen: "may not read and delete its rows"}},
		{name: "published through a slot before", own: true, do: func(s *setup) {
			s.set("slot.snapshot", "skip")
			s.createPublication(false)
			s.runOnce()
			s.usePolling()
		}, want: expected{check: "source-kind", level: doctor.Fail, seen: "has published it until"}},
	})
}

// TestSlotChecksAreSkippedWhenPolling uses only the privileges that tidegate init prints, and connects through a pooler.
func TestSlotChecksAreSkippedWhenPolling(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t, testkit.NATSBridgeUser("permissions: {}")), "polls", pg.PlainDatabase(t))
	s.exec("ALTER TABLE outbox ADD COLUMN seq bigint GENERATED ALWAYS AS IDENTITY")
	s.usePolling()
	s.useInitPermissions()
	s.createPublication(true)
	s.find(s.runDoctor(), expected{check: "polling", object: "outbox", level: doctor.Warn, seen: "publication polls contains it, and slot s_polls exists"})
	s.exec("DROP PUBLICATION tidegate")
	s.set("postgres.url", strings.Replace(s.get("postgres.url"), "127.0.0.1:"+strconv.Itoa(pg.Port()), pooler(t, "127.0.0.1:"+strconv.Itoa(pg.Port())), 1))
	all := s.runDoctor()
	var ran []string
	for _, f := range all {
		if f.Level != doctor.OK && f.Check != "stream-puback" {
			t.Errorf("%+v", f)
		}
		ran = append(ran, f.Check)
	}
	for _, absent := range []string{"postgres-wal-level", "role-replication", "postgres-replication", "slot", "publication", "start", "nats-checkpoint"} {
		if slices.Contains(ran, absent) {
			t.Errorf("check %s ran", absent)
		}
	}
	if f := all[slices.IndexFunc(all, func(f doctor.Finding) bool { return f.Check == "postgres-pooler" })]; f.Level != doctor.OK || !strings.Contains(f.Seen, "polling works through it") {
		t.Errorf("%+v", f)
	}
}
