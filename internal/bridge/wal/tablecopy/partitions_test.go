package tablecopy_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const partedPiers = `DROP TABLE piers; CREATE TABLE piers (id int PRIMARY KEY, name text) PARTITION BY LIST (id);
	CREATE TABLE p1 PARTITION OF piers FOR VALUES IN (1, 9); CREATE TABLE p2 PARTITION OF piers FOR VALUES IN (2);
	ALTER TABLE piers REPLICA IDENTITY FULL; ALTER TABLE p1 REPLICA IDENTITY FULL; ALTER TABLE p2 REPLICA IDENTITY FULL`

// awaitCompared waits until the bridge has compared the partitions of piers as they are now, and has made the copy that is due.
func (s *tableLife) awaitCompared() {
	s.t.Helper()
	for range 2 { // the second comparison follows what the stream has shown meanwhile
		now := testkit.Value[int64](s.t, s.URL, "SELECT pg_current_xact_id()::text::int8")
		testkit.Eventually(s.t, time.Minute, func() bool {
			var cp struct{ Tables changes.Ledger }
			e, err := s.checkpoints().Get(s.t.Context(), "app")
			return err == nil && json.Unmarshal(e.Value(), &cp) == nil &&
				int64(cp.Tables.Tables["public.piers"].Checked) > now && cp.Tables.Status("public.piers").State == changes.Streaming
		}, "the partitions are compared")
	}
}

func TestPartitionsCauseACopyOnlyIfRowsCameOrWent(t *testing.T) {
	testkit.RealClock(t, "a reading of the catalog after each change")
	t.Parallel()
	const like, attach = "CREATE TABLE p3 (LIKE piers INCLUDING ALL);", "ALTER TABLE piers ATTACH PARTITION p3 FOR VALUES IN (3);"
	const born, row = "CREATE TABLE p3 PARTITION OF piers FOR VALUES IN (3);", "INSERT INTO p3 VALUES (3, 'c');"
	for name, c := range map[string]struct {
		steps         []string
		streamed, has string // has: the rows of the last copy; "": there is none
		then          string // what follows that copy
		quick         bool
	}{
		"created with a row":          {steps: []string{born + row}, streamed: "created 3", quick: true},
		"attached empty, then filled": {steps: []string{like + attach, "", row}, streamed: "created 3"},
		"created unlogged and empty":  {steps: []string{strings.Replace(born, "TABLE", "UNLOGGED TABLE", 1)}},
		"vacuumed in full":            {steps: []string{"VACUUM FULL piers", "", "INSERT INTO piers VALUES (2, 'b')"}, streamed: "created 2"},
		"clustered":                   {steps: []string{"CLUSTER p1 USING p1_pkey"}},
		"analyzed between changes":    {steps: []string{"ANALYZE piers", "UPDATE piers SET name = 'b'"}, streamed: "changed 1"},
		"empty one dropped":           {steps: []string{"DROP TABLE p2"}},
		"empty one truncated":         {steps: []string{"TRUNCATE p2"}},
		"attached with a row":         {steps: []string{like + row + attach}, has: "1 3", quick: true},
		"emptied, then attached":      {steps: []string{like + row + "DELETE FROM p3", "VACUUM p3", attach, "", row}, has: "1", then: "created 3"},
		"filled and truncated":        {steps: []string{"INSERT INTO piers VALUES (2, 'b'); TRUNCATE p2"}, streamed: "created 2", has: "1"},
		"created, filled, truncated":  {steps: []string{born + row, "TRUNCATE p3"}, streamed: "created 3", has: "1"},
		"truncated and filled again":  {steps: []string{"TRUNCATE p1; INSERT INTO p1 VALUES (1, 'b')", "VACUUM FULL p1"}, has: "1"},
		"detached and written to":     {steps: []string{born + row, "ALTER TABLE piers DETACH PARTITION p3; UPDATE p3 SET name = 'x'"}, has: "1"},
	} {
		for _, while := range []string{"streaming", "stopped"} {
			t.Run(name+"/"+while, func(t *testing.T) {
				if !c.quick || while == "stopped" {
					testkit.Long(t)
				}
				s := newTableLife(t)
				s.exec(partedPiers)
				stop := s.run(lifePiers)
				s.exec("INSERT INTO piers VALUES (1, 'a')")
				s.awaitCompared()
				if while == "stopped" {
					stop()
				}
				for _, step := range append(c.steps, "") {
					if step != "" {
						s.exec(step)
						continue
					}
					if while == "stopped" {
						while = "started"
						s.run(lifePiers)
					}
					s.awaitCompared()
				}
				want := strings.TrimSuffix("created 1, "+c.streamed, ", ")
				if c.has != "" {
					s.await("piers", "snapshot_begin, existing "+strings.ReplaceAll(c.has, " ", ", existing ")+strings.TrimSuffix(", snapshot_end, "+c.then, ", "))
				}
				s.exec("INSERT INTO piers VALUES (9, 'z')")
				s.await("piers", "created 9")
				got := s.events("table.piers.>")
				if c.has == "" && got != want+", created 9" || !strings.HasPrefix(got, want) || strings.Contains(got, "changed 3") {
					t.Fatalf("got %s", got)
				}
				if strings.Contains(c.has, "3") {
					s.exec("DELETE FROM p3")
					s.await("piers", "removed 3")
				}
			})
		}
	}
}

func TestPartitionWithoutFullIdentitySuspendsALayerOnlyWithRows(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newTableLife(t)
	s.exec("CREATE EXTENSION postgis;" + partedPiers + "; ALTER TABLE piers ADD at geography DEFAULT 'POINT(9 54)'")
	s.run(lifePiers)
	s.exec("CREATE TABLE p3 PARTITION OF piers FOR VALUES IN (3)")
	s.awaitCompared()
	s.exec("INSERT INTO piers VALUES (1, 'a')")
	s.exec("INSERT INTO piers VALUES (3, 'c'); DELETE FROM p3")
	s.awaitDegraded("p3 has a geometry and not REPLICA IDENTITY FULL")
	s.exec("UPDATE piers SET name = 'while it is suspended'")
	s.WaitConfirmed(t)
	if got := s.events("geo.>"); got != "created 1" {
		t.Fatalf("got %s", got)
	}
	s.exec("ALTER TABLE p3 REPLICA IDENTITY FULL")
	testkit.Eventually(t, time.Minute, func() bool { return strings.HasSuffix(s.events("geo.>"), copyOfOne) }, "the layer is copied")
}
