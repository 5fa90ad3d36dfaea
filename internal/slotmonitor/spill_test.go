package slotmonitor_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestSpillOfAnOpenTransactionIsReportedAsFarAsTheRoleSeesIt(t *testing.T) {
	t.Parallel()
	url := testkit.Postgres(t, testkit.Conf("logical_decoding_work_mem", "64kB")).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE other (n int); CREATE PUBLICATION nothing; CREATE ROLE plain LOGIN")
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
	version := readView(t, url).Version
	w, _ := start(t, slotmonitor.Options{Connect: connector(strings.Replace(url, "postgres@", "plain@", 1)), Slot: "s"}, nil)
	await := func(what string, is func(*slotmonitor.Spill) bool) {
		t.Helper()
		w.await(t, "s", what, func(r slotmonitor.Report) bool { return is(r.Spill) })
	}
	await("no sign of files", func(s *slotmonitor.Spill) bool { return !s.Files.Known() && s.Text() == "" })

	reader := testkit.Connect(t, url+"&replication=database").PgConn()
	reader.Exec(t.Context(), "START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'nothing')")
	writer := testkit.Connect(t, url)
	write := func(sql string) {
		t.Helper()
		if _, err := writer.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	const backfill = "BEGIN; INSERT INTO other SELECT generate_series(1, 10000); SELECT pg_switch_wal()"
	write(backfill)
	if version < 140000 {
		await("that nothing is known", func(s *slotmonitor.Spill) bool { return !s.Written.Known() })
		return
	}
	await("what was written", func(s *slotmonitor.Spill) bool { return strings.Contains(s.Text(), "size now is not known") })
	if version < 150000 {
		return
	}
	testkit.Exec(t, url, "GRANT pg_monitor TO plain")
	await("the files", func(s *slotmonitor.Spill) bool { return s.Files > 0 })
	write("COMMIT")
	await("that they are gone", func(s *slotmonitor.Spill) bool { return s.Files == 0 && s.Text() == "" })
	write(backfill)
	await("the next files", func(s *slotmonitor.Spill) bool { return s.Files > 0 })
}
