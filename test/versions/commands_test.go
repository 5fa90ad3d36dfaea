package versions_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// command runs a command with the system's configuration.
func command(t *testing.T, s *env.System, args ...string) (code int, output string) {
	t.Helper()
	return s.Program.Run(t, 2*time.Minute, testkit.Call{Args: args, Config: s.Config})
}

func mustSucceed(t *testing.T, s *env.System, args ...string) {
	t.Helper()
	if code, output := command(t, s, args...); code != 0 {
		t.Fatalf("%s ended with %d:\n%s", args, code, output)
	}
}

func slots(t *testing.T, s *env.System) int {
	t.Helper()
	return testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM pg_replication_slots")
}

func TestRemoveWorksForTheBuiltInSuperuser(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{})
	s.Config = testkit.ConfigText(t, env.Config, map[string]string{"PG": s.URL, "NATS": s.Admin})
	env.Stop(t, s.Start(t))
	mustSucceed(t, s, "remove")
	mustSucceed(t, s, "remove", env.Source, "--yes", "--force")
	if n := slots(t, s); n != 0 {
		t.Errorf("%d slots are left", n)
	}
}

// damageWAL overwrites a part of a record that the slot has not read, with ten rows on each side of it. It returns the function that undoes that.
func damageWAL(t *testing.T, s *env.System) (repair func()) {
	t.Helper()
	testkit.Exec(t, s.URL, "SELECT pg_switch_wal()")
	insert(t, s, 10)
	inside := lsn(t, s, "SELECT pg_logical_emit_message(true, 'other', repeat('x', 500))::text") - 200
	insert(t, s, 10)
	testkit.Exec(t, s.URL, "SELECT pg_switch_wal()")
	testkit.Exec(t, s.URL, "CHECKPOINT")
	place := " FROM pg_walfile_name_offset('" + inside.String() + "')"
	path := filepath.Join(s.PG.DataDir(), "pg_wal", testkit.Value[string](t, s.URL, "SELECT file_name"+place))
	offset := testkit.Value[int64](t, s.URL, "SELECT file_offset::int8"+place)
	flip := func() {
		file, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		var b [1]byte
		if _, err := file.ReadAt(b[:], offset); err != nil {
			t.Fatal(err)
		}
		if _, err := file.WriteAt([]byte{^b[0]}, offset); err != nil {
			t.Fatal(err)
		}
	}
	flip()
	return flip
}

const undecodable = "cannot decode slot"

func TestSlotThatCannotBeDecodedIsReplacedWithoutLossOrRepeat(t *testing.T) {
	testkit.Long(t)
	s := env.New(t, env.Options{})
	p := s.Start(t)
	insert(t, s, 10)
	s.AwaitAll(t, timeout)
	env.Stop(t, p)
	damageWAL(t, s)
	p = s.Launch(t)
	p.WaitLog(t, timeout, "XX00")
	_ = syscall.Kill(p.PID(), syscall.SIGTERM) // it has ended already if the error came before it was running
	p.Wait(t, timeout)
	for _, name := range []string{"status", "doctor", "recover"} {
		if _, output := command(t, s, name); !strings.Contains(output, undecodable) || !strings.Contains(output, "recover") {
			t.Errorf("%s says:\n%s", name, output)
		}
	}
	if n := slots(t, s); n != 1 {
		t.Errorf("there are %d slots after the trials", n)
	}
	mustSucceed(t, s, "recover", "--yes")
	s.Start(t)
	insert(t, s, 10)
	wantClean(t, s)
}

func TestSlotIsKeptIfDecodingFailsOnlyForAMoment(t *testing.T) {
	testkit.Long(t)
	s := env.New(t, env.Options{})
	env.Stop(t, s.Start(t))
	repair := damageWAL(t, s)
	watcher := testkit.Connect(t, s.URL)
	p := s.Program.Start(t, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config})
	testkit.Eventually(t, timeout, func() (failed bool) {
		const query = `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE application_name LIKE '%decode%' AND query = 'rollback')`
		return watcher.QueryRow(t.Context(), query).Scan(&failed) == nil && failed
	}, "the first trial fails")
	repair()
	if code := p.Wait(t, timeout); code != 0 || strings.Contains(p.Log(), undecodable) {
		t.Fatalf("recover ended with %d, or has replaced the slot:\n%s", code, p.Log())
	}
	s.Start(t)
	wantClean(t, s)
}
