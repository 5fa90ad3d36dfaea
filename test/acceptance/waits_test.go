package acceptance_test

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// looks lists the commands that only look, and what each of them needs: the locked tables, PostgreSQL, and NATS.
var looks = []struct {
	command                string
	tables, postgres, nats bool
	onlySlot               bool
}{
	{command: "status", tables: true, postgres: true},
	{command: "doctor", tables: true, postgres: true, nats: true},
	{command: "explain 00000000-0000-0000-0000-000000000001", tables: true, postgres: true, nats: true},
	{command: "explain --aggregate order/1", tables: true, postgres: true, nats: true},
	{command: "consumers", tables: true, postgres: true, nats: true},
	{command: "consumers show harbour", tables: true, postgres: true},
	{command: "consumers forget harbour", tables: true, postgres: true},
	{command: "parked list", nats: true},
	{command: "monitor --once", postgres: true, onlySlot: true},
	{command: "verify", tables: true, postgres: true, nats: true},
	{command: "recover", tables: true, postgres: true, nats: true},
	{command: "accept", postgres: true, nats: true},
	{command: "replay --dry-run", tables: true, postgres: true, nats: true},
	{command: "maintain --dry-run", tables: true, postgres: true},
	{command: "migrate status", tables: true, postgres: true},
	{command: "config check"},
}

func TestCommandsThatOnlyLookEndAndSayWhatTheyWaitedFor(t *testing.T) {
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		for _, obstacle := range []string{"lock", "PostgreSQL", "NATS"} {
			t.Run(mode.String()+"/"+obstacle, func(t *testing.T) {
				if mode == env.Slot || obstacle != "lock" {
					testkit.Long(t)
				}
				t.Parallel()
				lookBehind(t, mode, obstacle)
			})
		}
	}
}

// lookBehind runs all commands at once behind an obstacle, as an administrator.
func lookBehind(t *testing.T, mode env.Mode, obstacle string) {
	s := env.New(t, env.Options{Mode: mode, Setup: inbox.Schema})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, insertOrder+`; INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects) VALUES ('harbour', 'OUTBOX', 0, 0, '')`)
	s.AwaitAll(t, time.Minute)
	named := obstruct(t, s, obstacle)

	variables := map[string]string{
		"TIDEGATE_POSTGRES_URL": s.URL, "TIDEGATE_NATS_URL": s.Admin, "TIDEGATE_RETENTION_KEEP": "200h",
		"TIDEGATE_HTTP_LISTEN": strings.TrimPrefix(bridge.URL(""), "http://"),
	}
	running := map[string]*testkit.Process{}
	for _, look := range looks {
		running[look.command] = s.Program.Start(t, testkit.Call{Args: strings.Fields(look.command), Config: s.Config, Env: variables})
	}

	for _, look := range looks {
		process := running[look.command]
		process.Wait(t, time.Minute)

		waits := map[string]bool{"lock": look.tables, "PostgreSQL": look.postgres, "NATS": look.nats}[obstacle]
		hasBridgesCount := look.command == "status" && obstacle == "lock" && !mode.Polls()
		if !waits || hasBridgesCount || look.onlySlot && mode.Polls() {
			continue
		}
		if !named.MatchString(process.Log()) {
			t.Errorf("tidegate %s does not print %q:\n%s", look.command, named, process.Log())
		}
	}
}

// obstruct locks the tables or freezes a server until the test ends, and returns how a command names that.
func obstruct(t *testing.T, s *env.System, obstacle string) *regexp.Regexp {
	switch obstacle {
	case "PostgreSQL":
		if err := s.PG.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.PG.Signal(syscall.SIGCONT) })
		return regexp.MustCompile(`(?s)database.*(no answer in time|timeout|deadline)`)
	case "NATS":
		s.NATS.Signal(t, syscall.SIGSTOP)
		t.Cleanup(func() { s.NATS.Signal(t, syscall.SIGCONT) })
		return regexp.MustCompile(`(?is)NATS.*(no answer in time|timeout|deadline)`)
	}

	holder := testkit.Connect(t, s.URL)
	const lock = "BEGIN; LOCK outbox, tidegate.schema_version, tidegate_inbox.reader, tidegate_inbox.parked"
	if _, err := holder.Exec(t.Context(), lock); err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(fmt.Sprintf(`is locked by pid %d\b`, holder.PgConn().PID()))
}
