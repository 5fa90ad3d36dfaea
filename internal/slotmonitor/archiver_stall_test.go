package slotmonitor_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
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

// A seeded archiver works off whole bursts, of which PostgreSQL records the first segment, and stops at some time. The role lacks pg_monitor.
func TestOnlyWALThatReallyWaitsForTheArchiverIsReported(t *testing.T) {
	const segment = 16 << 20
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		watchedFrom, stopsAt := random.IntN(40), random.IntN(40)
		series := slotmonitor.NewSeries(slotmonitor.Options{})
		recorded := slotmonitor.Archiving{Segment: segment}
		wal, archived, watchedWait := decoder.LSN(segment), decoder.LSN(segment), 0

		for minute := range 60 {
			at := time.Unix(int64(60*minute), 0)
			burst := max(0, random.IntN(40)-20) * segment
			wal += decoder.LSN(burst)
			if burst > 0 && minute < stopsAt {
				recorded.Recorded, recorded.Archived, recorded.Since = archived+segment, at, at
				archived = wal
			}
			if minute < watchedFrom {
				continue
			}

			view := &slotmonitor.View{At: at.Add(45 * time.Second), WAL: wal, Archiving: new(recorded)}
			_, watched := series.Add(view, nil)
			_, once := slotmonitor.NewSeries(slotmonitor.Options{}).Add(view, nil)
			if minute > watchedFrom && minute >= stopsAt {
				watchedWait += burst
			}
			switch waits := slotmonitor.Number(wal - archived); {
			case once.Archiver != nil, watched.Archiver != nil && watched.Archiver.Retained > waits:
				t.Fatalf("seed %d, minute %d: %v bytes wait, but one look reports %v, and a watcher %v", seed, minute, waits, once.Archiver, watched.Archiver)
			case watchedWait > 128<<20 && watched.Archiver == nil:
				t.Fatalf("seed %d, minute %d: a watcher has missed %d bytes", seed, minute, watchedWait)
			case waits > 128<<20 && once.ArchiverUnknown == "":
				t.Fatalf("seed %d, minute %d: one look is silent about %v bytes", seed, minute, waits)
			}
			if once.TakeArchiver(watched); once.Archiver != watched.Archiver {
				t.Fatalf("seed %d, minute %d: a command reports %v beside a bridge with %v", seed, minute, once.Archiver, watched.Archiver)
			}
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
			if got != segments || (server.ArchiverUnknown != "") != (hidden && conn == plain) {
				t.Errorf("%s, admin %t: %d segments are reported, want %d; unknown: %q", when, conn == admin, got, segments, server.ArchiverUnknown)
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
	want("the command exits with 255", waiting(), 0, true)

	// Marks that another program sets leave the statistics as they are.
	testkit.Exec(t, url, `COPY (SELECT WHERE false) TO PROGRAM 'for f in pg_wal/archive_status/*.ready; do mv "$f" "${f%.ready}.done"; done'`)
	want("another program has archived the segments", 0, 0, true)
}
