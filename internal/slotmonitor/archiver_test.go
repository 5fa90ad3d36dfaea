package slotmonitor_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestArchiverIsReportedUntilAnAttemptSucceeds(t *testing.T) {
	t.Parallel()
	url := testkit.Postgres(t, testkit.Conf("archive_mode", "on")).PlainDatabase(t)
	set(t, url, "archive_command", "false")
	conn := testkit.Connect(t, url)
	if _, err := conn.Exec(t.Context(), "CREATE ROLE plain; SET ROLE plain"); err != nil {
		t.Fatal(err)
	}
	archiver := func() *slotmonitor.Archiver {
		v, err := slotmonitor.ReadView(t.Context(), conn)
		if err != nil {
			t.Fatal(err)
		}
		return v.Archiver
	}

	const nextSegment = "SELECT pg_logical_emit_message(false, 'other', 'x'), pg_switch_wal()"
	for range 3 {
		testkit.Exec(t, url, nextSegment)
	}
	testkit.Eventually(t, time.Minute, func() bool { return archiver() != nil }, "the failure is seen")
	segment := testkit.Value[int](t, url, "SELECT pg_size_bytes(current_setting('wal_segment_size'))")
	waiting := testkit.Value[int](t, url, "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'")
	if got := int(archiver().Retained) / segment; got != waiting {
		t.Errorf("%d segments are reported, and %d wait", got, waiting)
	}

	testkit.Exec(t, url, "REVOKE SELECT ON pg_stat_archiver FROM PUBLIC")
	if archiver() != nil {
		t.Error("an archiver is reported that the role may not see")
	}

	testkit.Exec(t, url, "GRANT SELECT ON pg_stat_archiver TO PUBLIC")
	set(t, url, "archive_command", "true")
	testkit.Exec(t, url, nextSegment)
	testkit.Eventually(t, 2*time.Minute, func() bool { return archiver() == nil }, "the old failure no longer counts")
}
