package relay_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestTableThatIsUnfitAtAStartReportsItsGap(t *testing.T) {
	testkit.Long(t)
	for name, c := range map[string]struct{ drift, report, fix string }{
		"dropped": {"DROP TABLE piers", "does not exist", makePiers + "INSERT INTO piers VALUES (1, 'b')"},
		"unfit":   {"ALTER TABLE piers RENAME name TO n", "no column name", "ALTER TABLE piers RENAME n TO name"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTableLife(t)
			stop := s.run(lifeBoth)
			s.exec("INSERT INTO buoys VALUES (0, 'a')")
			s.await("buoys", "created 0") // so the first start is complete
			stop()
			s.exec("INSERT INTO piers VALUES (1, 'a'); INSERT INTO buoys VALUES (1, 'a');" + c.drift)
			stop = s.run(lifeBoth)
			s.await("buoys", "created 1")
			s.awaitDegraded(c.report)
			s.awaitCheckpoint(c.report)
			stop()
			s.exec(c.fix)
			s.run(lifeBoth)
			s.await("piers", copyOfOne)
		})
	}
}

func TestTablesWithDefaultSubjectsInTwoStreams(t *testing.T) {
	s := newTableLife(t)
	cfg := load(t, strings.Replace(lifeConfig, "streams: [", "streams: [{name: BUOYS}, ", 1)+`tables:
- {table: public.piers, columns: [name], stream: OUTBOX}
- {table: public.buoys, columns: [name], stream: BUOYS, collection: "a.b c"}
slot: {snapshot: publish}
`, map[string]string{"PG": s.url, "NATS": s.natsURL})
	s.exec("INSERT INTO piers VALUES (1, 'a')")
	b := start(t, cfg)
	testkit.Eventually(t, time.Minute, func() bool {
		return ended(b) || messages(t, s.js, "OUTBOX") == 3 && messages(t, s.js, "BUOYS") == 2
	}, "both tables are copied")
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
	for ref, valid := range map[string]bool{"": false, "1": false, "public.piers:": false, "public.piers:1": true} {
		if _, err := explainRow(t, cfg, ref); valid != (err == nil) {
			t.Errorf("explain %q without an outbox: %v", ref, err)
		}
	}
}

func TestTableIsCopiedAfterItsTruncationIsDiscarded(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newParkedChanges(t, makePiers)
	defer start(t, e.cfg).end(t)
	e.next(t, "snapshot_begin $all", "snapshot_end $all")
	testkit.Exec(t, e.url, "INSERT INTO piers VALUES (1, 'a'), (2, repeat('x', 9000)); TRUNCATE piers")
	e.wantStates(t, "parked created, waiting truncated")
	e.next(t, "created 1")
	e.requestAndWait(t, parking.Discard, "truncated")
	e.retry(t, "created")
	e.next(t, "removed 2 repair", "snapshot_begin $all", "snapshot_end $all")
}

func TestTableStaysIncompleteUntilAFullCopy(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newParkedChanges(t, `CREATE EXTENSION IF NOT EXISTS postgis; CREATE TABLE piers (id int PRIMARY KEY, name text, geom geometry(Point, 4326));
		ALTER TABLE piers REPLICA IDENTITY FULL; INSERT INTO piers VALUES (1, repeat('x', 9000), 'POINT(10 53)')`)
	defer start(t, e.cfg).end(t)
	var ledger changes.Ledger
	afterCopy := func(want string) {
		t.Helper()
		last := ledger.Tables["public.piers"].Copy.Last.ID
		testkit.Eventually(t, time.Minute, func() bool {
			cp, err := e.operator(t).ReadCheckpoint(t.Context(), "app")
			if err == nil {
				ledger, err = changes.DecodeLedger(cp.Tables)
			}
			return err == nil && ledger.Tables["public.piers"].Copy.Last.ID != last
		}, "a copy ends")
		if got := ledger.Status("public.piers").State; got != want {
			t.Fatalf("the table is %s, want %s", got, want)
		}
	}
	ask := func(box ...float64) {
		if _, err := parking.AskCopy(t.Context(), e.operator(t), "app", "public.piers", box); err != nil {
			t.Fatal(err)
		}
	}
	e.next(t, "snapshot_begin $all")
	e.wantStates(t, "parked existing")
	e.requestAndWait(t, parking.Discard, "existing")
	afterCopy(changes.Incomplete)
	ask(0, 0, 1, 1)
	afterCopy(changes.Incomplete)
	testkit.Exec(t, e.url, "TRUNCATE piers")
	ask()
	afterCopy(changes.Streaming)
}

func TestTableReloadBehindAParkedRowKeepsItsOrder(t *testing.T) {
	testkit.Long(t)
	const rows = 300
	e := newParkedChanges(t, makePiers)
	defer start(t, e.cfg).end(t)
	e.next(t, "snapshot_begin $all", "snapshot_end $all")
	testkit.Exec(t, e.url, fmt.Sprintf(`INSERT INTO piers VALUES (0, repeat('x', 9000)); TRUNCATE piers;
		INSERT INTO piers SELECT generate_series(1, %d); UPDATE piers SET name = 'b'`, rows))
	testkit.Eventually(t, 2*time.Minute, func() bool { return messages(t, e.js, publish.ParkedStream) >= 2+2*rows }, "the changes are parked")
	e.request(t, parking.Retry, func(r *parking.Row) bool { return r.State == parking.Parked })
	e.next(t, "removed 0 repair", "truncated $all parked")
	testkit.Eventually(t, 2*time.Minute, func() bool { return messages(t, e.js, "OUTBOX") == 4+2*rows }, "they are released")
	actions := map[string][]string{}
	for _, m := range stored(t, e.js, "table.>")[4:] {
		tokens := strings.Split(m.Subject(), ".")
		actions[tokens[3]] = append(actions[tokens[3]], tokens[2])
	}
	for n := range rows {
		if got := actions[fmt.Sprint(n+1)]; !slices.Equal(got, []string{"created", "changed"}) {
			t.Fatalf("row %d has %v", n+1, got)
		}
	}
}
