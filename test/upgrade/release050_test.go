package upgrade_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// These tests open the record of ids, which release 0.5.0 has added to format 3. record050_test.go writes the fixture. The SQL and the
// configuration in this file belong to it, and must not change without it.

const (
	idsConfig      = "outboxes: [{table: public.serial_outbox, order_by: id}]\n"
	roundCreatedAt = "ALTER TABLE serial_outbox ALTER created_at TYPE timestamptz(0)"
)

var idsRecord = record{"tidegate_parked", "answer." + source + ".ids.*"}

// restoreIDs restores the fixture, and writes this server's OIDs into the record.
func restoreIDs(t *testing.T) *system {
	t.Helper()
	s := newSystem(t, "poll", idsConfig)
	s.exec(serialTable + ";" + roundCreatedAt)
	s.restoreRows(s.restoreStreams("ids"))
	s.exec("SELECT setval('serial_outbox_id_seq', max(id)) FROM serial_outbox")
	s.setOwnerSeen("poll", longAgo)

	var ids struct{ Keys map[string]any }
	s.read(idsRecord, &ids)
	ids.Keys["database"] = testkit.Value[uint32](t, s.url, "SELECT oid FROM pg_database WHERE datname = current_database()")
	ids.Keys["relation"] = testkit.Value[uint32](t, s.url, "SELECT 'serial_outbox'::regclass::oid")
	s.setField(idsRecord, "keys", ids.Keys)
	return s
}

// The release has published the first row before created_at was rounded. Only the record links that row to its message.
func TestRedatedRowOfRelease050IsFound(t *testing.T) {
	t.Parallel()
	today := testkit.Binary(t)
	s := restoreIDs(t)
	recorded := s.entry(idsRecord)

	s.insertSerialRow("later", "0")
	s.start(today, "run").WaitReady(t, timeout)
	s.awaitEventTypes("1", "first second later")
	s.command(today, "verify", "--all")
	if now := s.entry(idsRecord); now.Sequence != recorded.Sequence {
		t.Errorf("the record is %s, want it unchanged: %s", now.Data, recorded.Data)
	}

	s.setField(idsRecord, "redated", nil)
	s.checkEnd(s.start(today, "verify", "--all"), 3, "missing 1 ")
}

func TestOutboxRenamedSinceRelease050IsRefused(t *testing.T) {
	t.Parallel()
	s := restoreIDs(t)
	s.exec("ALTER TABLE serial_outbox RENAME TO renamed")
	s.configure("poll", s.url, strings.Replace(idsConfig, "serial_outbox", "renamed", 1))
	s.checkEnd(s.start(testkit.Binary(t), "run"), 2, "it was published as public.serial_outbox")
}
