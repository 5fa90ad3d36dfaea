package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

// These settings belong to PostgreSQL versions that may not be installed on this machine.
func TestSettingsOfOtherPostgresVersionsAreChecked(t *testing.T) {
	facts := func(provider string, version int, settings map[string]string) *Facts {
		return &Facts{
			config: &config.Config{}, provider: provider, server: &slot.Server{Version: version},
			database: database{settings: settings}, slot: slot.Config{Slot: "tidegate"},
		}
	}
	standbys := facts(selfHosted, 170006, map[string]string{"synchronized_standby_slots": ""})
	standbys.database.standbys = []string{"far"}
	standbys.database.slots = []pgcatalog.SlotRow{{Name: "tidegate"}}
	synchronized := func(copied bool, waitsFor string) *Facts {
		f := facts(selfHosted, 170006, map[string]string{"synchronized_standby_slots": waitsFor})
		f.database.standbys, f.database.slotsync = []string{"far"}, copied
		f.database.slots = []pgcatalog.SlotRow{{Name: "tidegate", Failover: true}, {Name: "far", Active: true}}
		return f
	}
	waits := facts(selfHosted, 170006, map[string]string{"synchronized_standby_slots": "far"})
	waits.database.slots = []pgcatalog.SlotRow{{Name: "tidegate", Failover: true}}
	for name, tc := range map[string]struct {
		found []Finding
		level Level
		fix   string
	}{
		"plug-in refused":        {found: checkPlugins(t.Context(), facts(selfHosted, 150019, map[string]string{"output_plugin_libraries": "test_decoding"})), level: Fail, fix: "ALTER SYSTEM SET output_plugin_libraries = test_decoding, pgoutput"},
		"plug-in listed":         {found: checkPlugins(t.Context(), facts(selfHosted, 150019, map[string]string{"output_plugin_libraries": "pgoutput, test_decoding"})), level: OK},
		"no such setting":        {found: checkPlugins(t.Context(), facts(selfHosted, 150018, nil)), level: OK},
		"idle slots invalidated": {found: checkIdleTimeout(t.Context(), facts(selfHosted, 180000, map[string]string{"idle_replication_slot_timeout": "3600"})), level: Warn, fix: "ALTER SYSTEM SET idle_replication_slot_timeout = '0'"},
		"no idle timeout":        {found: checkIdleTimeout(t.Context(), facts(selfHosted, 180000, map[string]string{"idle_replication_slot_timeout": "0"})), level: OK},
		"old minor release":      {found: checkVersion(t.Context(), facts(selfHosted, 150013, nil)), level: Warn, fix: "install PostgreSQL 15.14"},
		"too old":                {found: checkVersion(t.Context(), facts(selfHosted, 120022, nil)), level: Fail, fix: "upgrade"},
		"azure has no setting":   {found: checkKeepSize(t.Context(), facts("azure", 150014, map[string]string{"max_slot_wal_keep_size": "-1"})), level: Warn, fix: "monitor.wal_limit: 10GiB"},
		"rds has a parameter":    {found: checkKeepSize(t.Context(), facts("rds", 150014, map[string]string{"max_slot_wal_keep_size": "-1"})), level: Warn, fix: "set the parameter max_slot_wal_keep_size"},
		"slot not synchronized":  {found: checkFailover(t.Context(), standbys), level: Warn, fix: "ALTER_REPLICATION_SLOT tidegate (FAILOVER true)"},
		"no standby copies it":   {found: checkFailover(t.Context(), synchronized(false, "far")), level: Warn, fix: "sync_replication_slots = on"},
		"standby not waited for": {found: checkFailover(t.Context(), synchronized(true, "")), level: Warn, fix: "set synchronized_standby_slots"},
		"synchronized":           {found: checkFailover(t.Context(), synchronized(true, "far")), level: OK},
		"one of two removed":     {found: checkFailover(t.Context(), synchronized(true, "gone, far")), level: Warn, fix: "synchronized_standby_slots = 'far'"},
		"standby removed":        {found: checkFailover(t.Context(), waits), level: Warn, fix: "synchronized_standby_slots = ''"},
	} {
		f := tc.found[0]
		if f.Level != tc.level {
			t.Errorf("%s: %+v", name, f)
		}
		if tc.fix != "" && !strings.Contains(fmt.Sprint(f.Fix), tc.fix) {
			t.Errorf("%s: fix %+v, want %q", name, f.Fix, tc.fix)
		}
	}
}

func TestAdvisedStandbysCanConfirmACommit(t *testing.T) {
	for setting, want := range map[string]string{
		"ANY 2 (a, tidegate_s)":      "ANY 1 (a)",
		"FIRST 2 (a, b, tidegate_s)": "FIRST 2 (a, b)",
		"3(a, b, tidegate_s)":        "2(a, b)",
		"ANY 2 (a, *)":               "ANY 1 (a)",
		"ANY 1 (tidegate_s)":         "",
		"b, tidegate_s":              "b",
	} {
		f := &Facts{
			provider: selfHosted, server: &slot.Server{SynchronousNames: setting},
			database: database{standbys: []string{"a"}}, slot: slot.Config{Slot: "s", Publication: "p", Tables: []string{"public.outbox"}},
		}
		if fix := checkSynchronous(t.Context(), f)[0].Fix; len(fix) == 0 || !strings.HasSuffix(fix[0].Text, "'"+want+"'") {
			t.Errorf("%s: fix %+v, want %q", setting, fix, want)
		}
	}
}

func TestFailedReadDoesNotPass(t *testing.T) {
	f := &Facts{
		sql: testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t)), server: &slot.Server{},
		database: database{slots: []pgcatalog.SlotRow{{Plugin: slot.Plugin}}}, databaseErr: context.Canceled, yieldErr: context.Canceled,
	}
	if _, err := f.sql.Exec(t.Context(), "REVOKE SELECT ON pg_publication FROM PUBLIC; SET ROLE pg_monitor"); err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, all := range map[string][]Finding{
		"plug-ins":     checkPlugins(t.Context(), f),
		"idle timeout": checkIdleTimeout(t.Context(), f),
		"failover":     checkFailover(t.Context(), f),
		"publications": checkPolling(t.Context(), f),
		"table":        one(f.publishable(ended, "public.outbox")),
	} {
		if len(all) != 1 || all[0].Level != Unknown {
			t.Errorf("%s: %+v", name, all)
		}
	}
}

func TestOnlyUpdatesAndDeletesNeedAReplicaIdentity(t *testing.T) {
	for want, p := range map[Level]publication{Warn: {truncate: true}, Fail: {delete: true}} {
		p.tables = map[string][]string{"public.outbox": nil}
		f := &Facts{publication: p, tables: map[string]*tableFacts{"public.outbox": {exists: true, identity: "n"}}}
		if got := f.moreThanNeeded(f.unidentified()); got.Level != want {
			t.Errorf("%+v: %+v", p, got)
		}
	}
}

func TestUnencryptedPasswordIsReportedUnlessLocal(t *testing.T) {
	for _, tc := range []struct {
		l    login
		want Level
	}{
		{login{asked: true, secret: true, server: "192.0.2.1:4222"}, Warn},
		{login{asked: true, secret: true, server: "192.0.2.1:4222", encrypted: true}, OK},
		{login{asked: true, secret: true, server: "127.0.0.1:4222"}, OK},
		{login{asked: true, server: "192.0.2.1:4222"}, OK}, // a signature: nkey or credentials file
		{login{server: "127.0.0.1:4222"}, Warn},
	} {
		if f := tc.l.finding(); f.Level != tc.want {
			t.Errorf("%+v: %+v", tc.l, f)
		}
	}
}

func TestClockDifferenceIsReportedUnlessTheReplyWasSlow(t *testing.T) {
	at := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	for _, tc := range []struct {
		there time.Duration
		took  time.Duration
		want  Level
	}{
		{0, time.Millisecond, OK},
		{10 * time.Second, time.Millisecond, Warn},
		{-10 * time.Second, time.Millisecond, Warn},
		{10 * time.Second, 20 * time.Second, OK}, // the slow answer may explain the difference
	} {
		if f := clockFinding(clockOf(at, at.Add(tc.there), at.Add(tc.took))); f.Level != tc.want {
			t.Errorf("%+v: %+v", tc, f)
		}
	}
	if f := clockFinding(clock{}); f.Level != Unknown {
		t.Errorf("unknown difference: %+v", f)
	}
}
