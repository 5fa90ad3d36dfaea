package upgrade_test

import (
	"os"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// These tests open what release 0.9.0 has added to format 3. record090_test.go writes the fixtures.
// The SQL and the configuration in this file belong to them, and must not change without them.

const skipConfig = "slot: {snapshot: skip}\n" + fixtureConfig

var boundaryRecord = record{"tidegate_parked", "answer." + source + ".boundary.*"}

func TestRowThatRelease090HasSkippedIsNotMissing(t *testing.T) {
	t.Parallel()
	checkSkippedRowIsNotMissing(t, "skipped")
}

// checkSkippedRowIsNotMissing opens a fixture of skipRow, and adds a row. Both rows have one created_at, and no message.
// Only the boundary shows that the first start has skipped just one of them.
func checkSkippedRowIsNotMissing(t *testing.T, name string) {
	s := newSystem(t, "wal", skipConfig)
	s.exec(serialTable)
	f := s.restoreStreams(name)
	s.restoreRows(f)
	s.advanceTo(laterXID)
	s.exec("INSERT INTO serial_outbox SELECT 2, 'order', '1', 'backdated', '{}', created_at FROM serial_outbox")
	s.replaceSlot(f, serialPublication)
	s.setOwnerSeen("wal", longAgo)
	s.setField(boundaryRecord, "of", testkit.Value[map[string]any](t, s.url, `SELECT
		json_build_object('database', oid::bigint, 'table', 'serial_outbox'::regclass::oid::bigint, 'id', 'id') FROM pg_database WHERE datname = current_database()`))

	today := testkit.Binary(t)
	s.start(today, "run").WaitLog(t, timeout, `"msg":"streaming"`)
	s.checkEnd(s.start(today, "verify"), 3, "missing 1 ", "older 1 ", "missing: public.serial_outbox:2 ")
}

// A loss is forgotten after six hours, so its time moves to the present.
func TestLossThatAnInboxOfRelease090HasNotedIsReported(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "poll", fixtureConfig)
	schema, err := os.ReadFile("../../inbox/testdata/format3.sql")
	must(t, err)
	s.exec(serialTable + ";" + string(schema) + addWaitsFor)
	s.restoreRows(s.restoreStreams("notes"))
	s.exec("UPDATE tidegate_inbox.version SET version = extract(epoch FROM now()) WHERE aggregate = 'note lost_at'")
	s.checkEnd(s.start(testkit.Binary(t), "consumers", "--json"), 3, `"name": "shipping"`, `"lost": true`, `"dropped_at_most": 4,`)
}
