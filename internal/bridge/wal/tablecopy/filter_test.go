package tablecopy_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestFilterHoldsInExplainAndFollowsItsEnum(t *testing.T) {
	t.Parallel()
	s := newTableLife(t)
	s.exec(`CREATE TYPE state AS ENUM ('draft', 'listed'); ALTER TABLE piers ADD state state, REPLICA IDENTITY FULL;
		INSERT INTO piers VALUES (1, 'hidden', 'draft'), (2, 'shown', 'listed')`)
	const config = "slot: {snapshot: publish}\ntables: [{table: public.piers, columns: [name], only: {state: [listed, sold]}}]"
	src, err := source.New(s.config(config), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if x, err := inprocess.ExplainNewest(t, src, "public.piers"); err != nil || !strings.Contains(string(x.Message.Body), `"properties":{"name":"shown"}`) {
		t.Fatalf("the sample is %+v: %v", x, err)
	}
	stop := s.run(config)
	s.await("piers", "snapshot_begin, existing 2, snapshot_end")
	if x, err := inprocess.Explain(t, s.config(config), "public.piers:1"); err != nil || x.InTable || !strings.Contains(strings.Join(x.Notes, " "), "tables[].only") {
		t.Errorf("a row outside the filter is explained as %+v: %v", x, err)
	}
	stop()
	s.exec("ALTER TYPE state ADD VALUE 'gone'") // the catalog will show only an added value
	s.exec("UPDATE piers SET state = 'gone' WHERE id = 1")
	s.exec("ALTER TYPE state RENAME VALUE 'gone' TO 'sold'")
	stop = s.run(config)
	s.await("piers", "snapshot_begin, existing 1, existing 2, snapshot_end")
	s.exec("ALTER TYPE state RENAME VALUE 'listed' TO 'public'")
	s.awaitDegraded(`which the enum of column state does not have`)
	stop()
	s.run(strings.Replace(config, "listed", "public", 1))
	s.await("piers", "snapshot_begin, existing 1, existing 2, snapshot_end")
}
