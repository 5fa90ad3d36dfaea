package slotmonitor_test

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestArchiverHasStalledIfMuchWALWaitsForLong(t *testing.T) {
	// look has times in seconds, and LSNs in MiB. from is 0 if the server does not show it.
	type look struct{ at, archived, from, wal int }
	for name, c := range map[string]struct {
		looks []look
		limit int64
		want  int // MiB
	}{
		"stalled":                       {looks: []look{{30, 0, 16, 176}}, want: 160},
		"too brief":                     {looks: []look{{29, 0, 16, 176}}},
		"too little":                    {looks: []look{{60, 0, 16, 144}}},
		"above a low limit":             {looks: []look{{60, 0, 16, 64}}, limit: 32 << 20, want: 48},
		"below a high limit":            {looks: []look{{60, 0, 16, 176}}, limit: 1 << 30, want: 160},
		"only the current segment":      {looks: []look{{60, 0, 16, 31}}, limit: 1 << 20},
		"a burst is worked off":         {looks: []look{{60, 0, 16, 900}, {120, 110, 32, 900}}},
		"a burst after an idle hour":    {looks: []look{{3600, 0, 16, 17}, {3610, 0, 16, 900}}},
		"nothing is recorded":           {looks: []look{{60, 0, 0, 9000}, {120, 0, 0, 9001}}},
		"WAL grows without any record":  {looks: []look{{60, 0, 0, 9600}, {70, 0, 0, 9760}, {90, 0, 0, 9760}}, want: 160},
		"the first record ends a stall": {looks: []look{{60, 0, 0, 16}, {90, 0, 0, 900}, {100, 95, 32, 900}}},
	} {
		series := slotmonitor.NewSeries(slotmonitor.Options{Limits: slotmonitor.Limits{WALLimit: c.limit}})
		got := 0
		for _, l := range c.looks {
			archived := time.Unix(int64(l.archived), 0)
			archiving := &slotmonitor.Archiving{Archived: archived, Since: archived, Segment: 16 << 20, From: decoder.LSN(l.from) << 20}
			_, server := series.Add(&slotmonitor.View{At: time.Unix(int64(l.at), 0), WAL: decoder.LSN(l.wal) << 20, Archiving: archiving}, nil)
			if got = 0; server.Archiver != nil {
				got = int(server.Archiver.Retained) >> 20
			}
		}
		if got != c.want {
			t.Errorf("%s: %d MiB are reported, want %d", name, got, c.want)
		}
	}
}

func TestArchiverIsReportedAlthoughPostgresCountsNoFailure(t *testing.T) {
	t.Parallel()
	url := testkit.Postgres(t, testkit.Conf("archive_mode", "on")).PlainDatabase(t) // archive_command is empty
	admin, plain := testkit.Connect(t, url), testkit.Connect(t, url)
	if _, err := plain.Exec(t.Context(), "CREATE ROLE plain; SET ROLE plain"); err != nil {
		t.Fatal(err)
	}
	segment := testkit.Value[int](t, url, "SELECT pg_size_bytes(current_setting('wal_segment_size'))")
	waiting := func() int {
		return testkit.Value[int](t, url, "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'")
	}
	writeSegments := func() {
		for range 2 {
			testkit.Exec(t, url, "SELECT pg_logical_emit_message(false, 'other', 'x'), pg_switch_wal()")
		}
	}

	// want looks once with each role, as if a minute had passed.
	want := func(when string, byAdmin, byPlain int, hidden bool) {
		t.Helper()
		for conn, segments := range map[*pgx.Conn]int{admin: byAdmin, plain: byPlain} {
			v, err := slotmonitor.ReadView(t.Context(), conn)
			if err != nil {
				t.Fatal(err)
			}
			v.At = v.At.Add(time.Minute)
			_, server := slotmonitor.NewSeries(slotmonitor.Options{Limits: slotmonitor.Limits{WALLimit: 1}}).Add(v, nil)
			got := int(cmp.Or(server.Archiver, &slotmonitor.Archiver{}).Retained) / segment
			if got != segments || v.HidesArchiverStall() != (hidden && conn == plain) {
				t.Errorf("%s, admin %t: %d segments are reported, want %d; hidden: %t", when, conn == admin, got, segments, v.HidesArchiverStall())
			}
		}
	}

	writeSegments()
	want("nothing was ever archived", waiting(), 0, true)

	set(t, url, "archive_command", "true")
	writeSegments()
	isRecorded := func() bool {
		// PostgreSQL 13 cannot subtract a number from an LSN.
		end := testkit.Value[int](t, url, "SELECT (pg_current_wal_lsn() - '0/0')::bigint")
		inLastSegment := decoder.LSN(end - (segment - 1))
		const query = "SELECT coalesce(last_archived_wal = pg_walfile_name('%s'), false) FROM pg_stat_archiver"
		return testkit.Value[bool](t, url, fmt.Sprintf(query, inLastSegment))
	}
	testkit.Eventually(t, 2*time.Minute, func() bool { return waiting() == 0 && isRecorded() }, "all is archived")
	want("the archiver works", 0, 0, false)

	set(t, url, "archive_command", "exit 255")
	writeSegments()
	writeSegments()
	want("the command exits with 255", waiting(), waiting(), false)
}
