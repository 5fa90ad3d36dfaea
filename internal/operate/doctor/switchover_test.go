package doctor_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestSlotThatAFormerPrimaryHasKeptIsNamed(t *testing.T) {
	former := testkit.Postgres(t)
	s := newSetup(t, former, testkit.NATS(t), "switched", former.URL("postgres"))
	s.createPublication(true)
	primary := former.Standby(t)
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, s.url, "SELECT EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming')")
	}, "the standby streams")
	former.Stop(t, testkit.Fast)
	primary.Promote(t)
	s.pg, s.url = primary, primary.URL("postgres")
	t.Cleanup(func() { s.pg = former }) // it is the last to stop
	host := func(pg *testkit.PG) string { return fmt.Sprint("127.0.0.1:", pg.Port()) }
	s.set("postgres.url", strings.Replace(s.url, host(primary), host(former)+","+host(primary), 1))
	s.find(s.runDoctor(), expected{check: "postgres-failover", level: doctor.Unknown, seen: host(former)})

	if err := os.WriteFile(filepath.Join(former.DataDir(), "standby.signal"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	former.Set(t, "primary_conninfo", fmt.Sprintf("host=127.0.0.1 port=%d user=postgres", primary.Port()))
	former.Start(t)
	advice := func() string {
		t.Helper()
		return s.find(s.runDoctor(), expected{check: "postgres-failover", level: doctor.Warn, seen: host(former) + " has a slot s_switched"}).Fix[0].Text
	}
	testkit.DropSlots(t, s.url)
	if text := advice(); strings.Contains(text, "pg_drop") {
		t.Errorf("doctor advises to drop the only slot: %s", text)
	}

	s.exec("SELECT pg_create_logical_replication_slot('s_switched', 'pgoutput')")
	_, drop, _ := strings.Cut(advice(), host(former)+": ")
	if code, out := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: []string{"monitor", "--once"}, Config: s.text()}); !strings.Contains(out, drop) {
		t.Errorf("monitor ended with %d, and does not advise %q:\n%s", code, drop, out)
	}

	s.exec("CREATE ROLE blind LOGIN PASSWORD 'p'; REVOKE EXECUTE ON FUNCTION pg_control_system() FROM PUBLIC")
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, former.URL("postgres"), "SELECT to_regrole('blind') IS NOT NULL")
	}, "the standby has the role")
	url := s.get("postgres.url")
	_, hosts, _ := strings.Cut(url, "@")
	s.set("postgres.url", "postgres://blind:p@"+hosts)
	if text := advice(); strings.Contains(text, "pg_drop") {
		t.Errorf("doctor advises to drop a slot of an unknown system: %s", text)
	}
	s.set("postgres.url", url)

	s.exec(drop)
	if !testkit.Value[bool](t, s.url, "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 's_switched')") {
		t.Error("run on the primary by mistake, the statement drops the bridge's slot")
	}
	testkit.Exec(t, former.URL("postgres"), drop)
	for _, f := range s.runDoctor() {
		if strings.Contains(f.Seen, "of its own") {
			t.Errorf("after the fix: %+v", f)
		}
	}
}
