package incidents_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// versionsEnv is the environment variable with the directory of the servers that scripts/versions.sh installs.
const versionsEnv = "VERSIONS_DIR"

// binDir returns the directory with the programs of a major version of PostgreSQL.
func binDir(t *testing.T, version string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(os.Getenv(versionsEnv), "postgres-"+version+".*", "bin"))
	if err != nil || len(found) == 0 {
		t.Fatalf("there is no PostgreSQL %s in %s=%q: make incidents installs it", version, versionsEnv, os.Getenv(versionsEnv))
	}
	return found[len(found)-1]
}

func failOver(s *system) { s.FailOver(s.T, s.standby, testkit.Immediate) }

// switchOver promotes a standby that has everything.
func switchOver(s *system) { s.FailOver(s.T, s.standby, testkit.Fast) }

// promoteLaggingStandby promotes a standby that lacks the last events, because the bridge did not wait for it.
func promoteLaggingStandby(s *system) {
	s.DetachStandby(s.T, s.standby)
	s.AwaitStored(s.T, 300)
	if s.Mode.Polls() { // the 300 may have been a backlog
		s.AwaitConfirmed(s.T, timeout)
	}
	s.FailOver(s.T, s.standby, testkit.Immediate)
	s.losesEvents = true
}

func failOverToLaggingStandby(s *system) {
	promoteLaggingStandby(s)
	s.awaitExit(7)
}

func failOverWithoutSlot(s *system) {
	switchOver(s)
	s.awaitExit(4)
}

// restorePostgres restores the database to an earlier state. This starts a new timeline, and backups contain no slots.
func restorePostgres(s *system) {
	s.PG.Backup(s.T)
	s.AwaitStored(s.T, 300)
	s.bridge.Kill(s.T)
	s.PG.FailOver(s.T)
	testkit.DropSlots(s.T, s.URL)
	s.losesEvents = true
	s.awaitRows(100)
	s.bridge = s.Launch(s.T)
	s.awaitExit(4)
}

// restoreUnderBridge restores the database while the bridge runs.
func restoreUnderBridge(s *system) {
	s.PG.Backup(s.T)
	s.awaitRows(300)
	s.AwaitConfirmed(s.T, timeout)
	s.PG.FailOver(s.T)
	s.losesEvents = true
}

// upgrade is the worst case: no preparation, and the application continues to write at once.
func upgrade(s *system) {
	s.PG.Upgrade(s.T)
	s.awaitExit(7)
}

// dumpAndRestore gives the database, its tables and its publications new OIDs.
func dumpAndRestore(s *system) {
	s.bridge.Kill(s.T)
	s.awaitRows(100)
	s.writer.End()
	testkit.DropSlots(s.T, s.URL)
	if out, code := s.runLine(fmt.Sprintf(`pg_dump --create -f dump.sql "$DATABASE_URL" && psql -v ON_ERROR_STOP=1 -c 'DROP DATABASE %s (FORCE)' -f dump.sql '%s'`,
		testkit.Value[string](s.T, s.URL, "SELECT current_database()"), s.PG.URL("postgres"))); code != 0 {
		s.Fatal(out)
	}
	s.writer, s.bridge = load.Write(s.T, s.URL, 100, 2), s.Launch(s.T)
	s.awaitExit(7)
}
