package tablecopy_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestEnumValueCausesACopyOnlyIfItIsRenamed(t *testing.T) {
	t.Parallel()
	for column, value := range map[string]string{"label": "%s", "label[]": "{a,%s}", "pairs": `{"(x,%s)"}`} {
		t.Run(column, func(t *testing.T) {
			if column != "pairs" {
				testkit.Long(t)
			}
			s := newTableLife(t)
			s.exec(`CREATE TYPE label AS ENUM ('a'); CREATE TYPE pair AS (t text, l label); CREATE DOMAIN pairs AS pair[];
				ALTER TABLE piers DROP name, ADD name ` + column)
			stop := s.run(lifePiers)
			s.exec("ALTER TYPE label ADD VALUE 'b'")
			s.exec("INSERT INTO piers VALUES (1, '" + fmt.Sprintf(value, "b") + "')")
			s.await("piers", "created 1")
			stop()
			s.exec("ALTER TYPE label ADD VALUE 'clsoed'")
			s.exec("UPDATE piers SET name = '" + fmt.Sprintf(value, "clsoed") + "'; ALTER TYPE label RENAME VALUE 'clsoed' TO 'closed'")
			s.run(lifePiers)
			s.await("piers", "created 1, changed 1, "+copyOfOne)
		})
	}
}

func TestLockedTableHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]string{
		"own publications": "SELECT",
		"for all tables":   "CREATE PUBLICATION tidegate FOR ALL TABLES WITH (publish = 'insert'); CREATE PUBLICATION theirs FOR ALL TABLES",
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Long(t)
			s := newTableLife(t)
			s.exec(partedPiers + "; CREATE TABLE other (id int);" + prepare)
			s.run(lifeOutbox + lifeBoth)()
			s.exec("CREATE TABLE p3 PARTITION OF piers DEFAULT")
			commit := inprocess.OpenTransaction(t, s.URL, "ALTER TABLE piers ADD remark text; LOCK other")
			s.run(lifeOutbox + lifeBoth)
			s.exec("INSERT INTO buoys VALUES (1, 'a');" + inprocess.InsertRow)
			s.await("buoys", "created 1")
			testkit.Eventually(t, time.Minute, func() bool { return len(inprocess.Stored(t, s.JS, "outbox.>")) == 1 }, "the outbox is published")
			commit()
			s.exec("INSERT INTO piers VALUES (1, 'a')")
			s.awaitCompared()
			if got := s.events("table.piers.>"); got != "created 1" {
				t.Errorf("the locked table has %s", got)
			}
		})
	}
}

// These are the steps of pg_restore --clean.
func TestSourceWithoutOutboxesSurvivesARestore(t *testing.T) {
	t.Parallel()
	for _, while := range []string{"streaming", "stopped"} {
		t.Run(while, func(t *testing.T) {
			testkit.Long(t)
			s := newTableLife(t)
			stop := s.run(lifePiers)
			s.exec("INSERT INTO piers VALUES (2, 'b')")
			s.await("piers", "created 2")
			if while == "stopped" {
				stop()
			}
			s.exec("DROP PUBLICATION tidegate, tidegate_tables; DROP TABLE piers")
			s.exec(makePiers + "INSERT INTO piers VALUES (1, 'a')")
			if while == "streaming" {
				testkit.Eventually(t, time.Minute, func() bool {
					return strings.Contains(fmt.Sprint(s.relay.Status().Bridge), "CREATE PUBLICATION")
				}, "the bridge waits for its publication")
			}
			s.exec("CREATE PUBLICATION tidegate WITH (publish = 'insert'); CREATE PUBLICATION tidegate_tables FOR TABLE piers")
			if while == "stopped" {
				s.run(lifePiers)
			}
			s.await("piers", copyOfOne)
			s.exec("DELETE FROM piers")
			s.await("piers", "removed 1")
		})
	}
}

func TestPublicationsThatDisagreeStopNoOutbox(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newTableLife(t)
	disagree := "ALTER TABLE piers ADD letters int GENERATED ALWAYS AS (length(name)) STORED"
	switch version := testkit.Value[int](t, s.URL, "SELECT current_setting('server_version_num')::int / 10000"); {
	case version < 15: // its publications cannot differ in columns
		return
	case version < 18:
		disagree = "ALTER TABLE piers ADD remark text; ALTER PUBLICATION tidegate SET TABLE outbox, piers (id, name)"
	}
	s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox, piers WITH (publish = 'insert')")
	s.run(lifeOutbox + lifeBoth)
	s.exec(disagree)
	s.exec("INSERT INTO piers VALUES (1, 'a'); INSERT INTO buoys VALUES (1, 'a');" + inprocess.InsertRow)
	testkit.Eventually(t, time.Minute, func() bool { return len(inprocess.Stored(t, s.JS, "outbox.>")) == 1 }, "the outbox is published")
	s.awaitDegraded("public.piers: publication tidegate has it too")
	s.exec("ALTER PUBLICATION tidegate DROP TABLE piers")
	s.await("piers", copyOfOne)
	s.await("buoys", copyOfOne)
}
