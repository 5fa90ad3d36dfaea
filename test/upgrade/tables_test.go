//go:build upgrade

package upgrade_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// The release would confirm changes of the table without reading them, so it has to refuse the checkpoint.
func TestTableIsAddedAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	s := install(t, format2, "wal")
	s.exec("CREATE TABLE carts (id int PRIMARY KEY, total int NOT NULL DEFAULT 0); INSERT INTO carts SELECT generate_series(0, 2999)")
	bridge := s.run(s.old)
	s.park(retried)
	// The same transactions change the table and an outbox. Those that are sent again must keep their positions.
	end := s.write(announceMove, "WITH cart AS (UPDATE carts SET total = total + 1 WHERE id = $1::int % 3000 RETURNING id) "+
		"INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'cart', id, 'changed' FROM cart")
	s.awaitProgress()
	s.kill(bridge)
	s.migrate(s.today, "up")
	s.grant(s.today)
	bridge = s.run(s.today)
	s.awaitProgress()
	s.kill(bridge)

	released := s.config
	s.config = strings.NewReplacer("streams: [", "streams: [{name: TABLES, duplicate_window: 1s}, ", "- {table:", "- {stream: "+stream+", table:").Replace(released) +
		"tables: [{table: public.carts, columns: [total], stream: TABLES}]\n"
	s.grant(s.today)
	bridge = s.run(s.today)
	changes := mirror.NewStream(s.js, "TABLES")
	read := func() []*mirror.Message { return changes.Of(t, "public.carts") }
	testkit.Eventually(t, timeout, func() bool { return len(mirror.Copies(read())) > 0 }, "the table is copied")
	s.awaitProgress()
	s.kill(bridge)

	s.awaitTrue("SELECT NOT active FROM pg_replication_slots")
	const confirmed = "SELECT confirmed_flush_lsn::text FROM pg_replication_slots"
	before := testkit.Value[string](t, s.url, confirmed)
	code, out := s.old.Run(t, timeout, testkit.Call{Args: []string{"run"}, Config: released})
	if after := testkit.Value[string](t, s.url, confirmed); code == 0 || !strings.Contains(out, "version is 3") || after != before {
		t.Fatalf("the release exits with code %d, and moves the slot from %s to %s:\n%s", code, before, after, out)
	}

	s.run(s.today)
	s.limitMessages(-1)
	s.retry(s.today, retried)
	end()
	mirror.Await(t, timeout, "carts", mirror.Select(t, s.url, "SELECT id AS key, total FROM carts"), read, nil)
	if n := len(mirror.Copies(read())); n != 1 {
		t.Errorf("the table was copied %d times", n)
	}
	s.finish()
}

// Unlike the fixture of tables, this keeps the slot and the whole checkpoint.
func TestCopyContinuesBetweenFormat3AndToday(t *testing.T) {
	t.Parallel()
	handOver(t, format3, func(t *testing.T, first, second *testkit.Program) {
		s := newSystem(t, "wal", tablesConfig)
		s.killDuringCopy(first)
		s.checkCopyContinues(second)
	})
}

// killDuringCopy creates the tables of tablesConfig, and lets a program copy prices. It kills the bridge when the stream has the first
// chunk of carts and a part of the second.
func (s *system) killDuringCopy(p *testkit.Program) {
	s.Helper()
	s.exec(publishedTables + `; INSERT INTO carts SELECT 'shop ' || n % 2, n, n FROM generate_series(1, 60) n;
		INSERT INTO prices VALUES (1, 100), (2, 200)`)
	bridge := s.start(p, "run")
	bridge.WaitLog(s, timeout, `"msg":"streaming"`)
	s.command(p, "snapshot", "public.prices")
	bridge.WaitLog(s, timeout, "existing rows copied")
	s.exec("UPDATE prices SET cents = 101 WHERE id = 1")
	awaitStored := func(n uint64) {
		testkit.Eventually(s, timeout, func() bool { return s.stream(stream).CachedInfo().State.Msgs == n }, "%d messages are stored", n)
	}
	const ofPrices, ofCarts = 5, 1 + 16 + 5
	awaitStored(ofPrices)
	limit := func(messages int64, discard jetstream.DiscardPolicy) {
		config := s.stream(stream).CachedInfo().Config
		config.MaxMsgs, config.Discard = messages, discard
		_, err := s.js.UpdateStream(s.Context(), config)
		must(s, err)
	}
	before := s.stream(stream).CachedInfo().Config
	limit(ofPrices+ofCarts, jetstream.DiscardNew)
	request := s.start(p, "snapshot", "public.carts")
	awaitStored(ofPrices + ofCarts)
	request.Kill(s)
	bridge.Kill(s)
	limit(before.MaxMsgs, before.Discard)
}
