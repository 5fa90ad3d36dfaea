package tablecopy_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestTableThatIsUnfitAtAStartReportsItsGap(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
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
	t.Parallel()
	s := newTableLife(t)
	cfg := inprocess.Load(t, strings.Replace(lifeConfig, "streams: [", "streams: [{name: BUOYS}, ", 1)+`tables:
- {table: public.piers, columns: [name], stream: OUTBOX}
- {table: public.buoys, columns: [name], stream: BUOYS, collection: "a.b c"}
slot: {snapshot: publish}
`, map[string]string{"PG": s.URL, "NATS": s.natsURL})
	s.exec("INSERT INTO piers VALUES (1, 'a')")
	b := inprocess.Start(t, cfg)
	testkit.Eventually(t, time.Minute, func() bool {
		return b.Ended() || inprocess.Messages(t, s.JS, "OUTBOX") == 3 && inprocess.Messages(t, s.JS, "BUOYS") == 2
	}, "both tables are copied")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	for ref, valid := range map[string]bool{"": false, "1": false, "public.piers:": false, "public.piers:1": true} {
		if _, err := inprocess.Explain(t, cfg, ref); valid != (err == nil) {
			t.Errorf("explain %q without an outbox: %v", ref, err)
		}
	}
}
