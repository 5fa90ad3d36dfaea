//go:build release

package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	etc         = "/etc/tidegate"
	credentials = "/run/credentials/tidegate.service"
	dynamicUser = "61184" // the first of the ids that systemd assigns to DynamicUser=
)

// TestPackageIsInstalledUpgradedAndRemoved installs the Debian package of dist/ on this machine, configures it as docs/deploy.md describes, and runs
// the command of its unit with the same privileges. It needs root, but no running systemd. Run it with `make test-release`.
func TestPackageIsInstalledUpgradedAndRemoved(t *testing.T) {
	if _, err := os.Stat(etc); err == nil {
		t.Fatalf("%s exists: this test would remove the tidegate that is installed here", etc)
	}
	found, err := filepath.Glob("../dist/tidegate_*_" + runtime.GOARCH + ".deb")
	if err != nil || len(found) != 1 {
		t.Fatalf("found %v, want one package: run make release", found)
	}
	first, err := filepath.Abs(found[0])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = exec.Command("apt-get", "purge", "--yes", "tidegate").Run() })
	run(t, "apt-get", "install", "--yes", first)
	if _, err := exec.LookPath("tidegate-exec"); err != nil {
		t.Error(err)
	}
	run(t, "systemd-analyze", "verify", "tidegate.service", "tidegate-monitor.service", "tidegate-maintain.timer")

	database, nats := testkit.Postgres(t, testkit.Password("secret")).Database(t), testkit.NATS(t)
	run(t, "tidegate", "migrate", "up", "--url", database)
	run(t, "tidegate", "init", "--url", database, "--nats-url", nats.URL(), "--output", etc+"/tidegate.yaml")
	for _, dir := range []string{etc, credentials} { // systemd copies the file for LoadCredential=
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(dir+"/postgres_url", []byte(database+"\n"), 0o400); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { os.RemoveAll(credentials) })
	run(t, "chown", dynamicUser, credentials+"/postgres_url")

	checkPublishes := func() {
		t.Helper()
		bridge := startUnit(t)
		bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
		testkit.Exec(t, database, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'OrderPlaced', '{}')")
		testkit.AllStored(t, time.Minute, database, nats, "OUTBOX", audit.Outbox("app1"))
		bridge.Signal(t, syscall.SIGTERM)
		if code := bridge.Wait(t, 30*time.Second); code != 0 {
			t.Errorf("the bridge exited with %d", code)
		}
	}
	checkPublishes()
	run(t, "apt-get", "install", "--yes", nextVersion(t, first))
	checkPublishes()

	run(t, "apt-get", "remove", "--yes", "tidegate")
	if _, err := os.Stat("/usr/bin/tidegate"); err == nil {
		t.Error("the program is still there after apt-get remove")
	}
	if _, err := os.Stat(etc + "/tidegate.yaml"); err != nil {
		t.Errorf("the configuration is gone after apt-get remove: %v", err)
	}
	run(t, "apt-get", "purge", "--yes", "tidegate")
	if _, err := os.Stat(etc); err == nil {
		t.Error("the configuration is still there after apt-get purge")
	}
}

// startUnit starts the bridge with the command line and the environment of the installed tidegate.service, without capabilities.
func startUnit(t *testing.T) *testkit.Process {
	t.Helper()
	unit, err := os.ReadFile("/usr/lib/systemd/system/tidegate.service")
	if err != nil {
		t.Fatal(err)
	}
	var env []string
	for _, m := range regexp.MustCompile(`(?m)^Environment=(.*)$`).FindAllStringSubmatch(string(unit), -1) {
		env = append(env, m[1])
	}
	command := regexp.MustCompile(`(?m)^ExecStart=(.*)$`).FindStringSubmatch(string(unit))
	if command == nil {
		t.Fatal("the unit has no ExecStart")
	}
	user := []string{"--reuid", dynamicUser, "--regid", dynamicUser, "--clear-groups", "--bounding-set=-all", "--inh-caps=-all", "--no-new-privs"}
	return testkit.Command(t, env, "setpriv", append(user, strings.Fields(command[1])...)...)
}

// nextVersion returns a copy of a package with a later version.
func nextVersion(t *testing.T, file string) string {
	t.Helper()
	dir := t.TempDir()
	run(t, "dpkg-deb", "--raw-extract", file, dir+"/tree")
	edit(t, dir+"/tree/DEBIAN/control", "\nSection:", "+next\nSection:")
	run(t, "dpkg-deb", "-Znone", "--build", dir+"/tree", dir+"/next.deb")
	return dir + "/next.deb"
}

// edit replaces text in a file.
func edit(t *testing.T, file, old, replacement string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil || !strings.Contains(string(text), old) {
		t.Fatalf("%s: no %q: %v", file, old, err)
	}
	if err := os.WriteFile(file, []byte(strings.Replace(string(text), old, replacement, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
}

// run runs a command, and ends the test if it fails.
func run(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}
