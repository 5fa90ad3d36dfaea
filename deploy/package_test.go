//go:build release

package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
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
	dynamicUser = "61184" // the first of the ids that systemd assigns to DynamicUser=
)

// TestPackageIsInstalledUpgradedAndRemoved installs the Debian package of dist/ on this machine, configures it as docs/deploy.md describes, and runs
// the commands of its units with the same privileges, until an event reaches an endpoint. It needs root, but no running systemd.
// Run it with `make test-release`.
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
	run(t, "systemd-analyze", "verify", "tidegate.service", "tidegate-monitor.service", "tidegate-maintain.timer", "tidegate-deliver@"+consumerName+".service")

	database, nats, app := testkit.Postgres(t, testkit.Password("secret")).Database(t), testkit.NATS(t), newEndpoint(t)
	run(t, "tidegate", "migrate", "up", "--url", database)
	run(t, "tidegate", "init", "--url", database, "--nats-url", nats.URL(), "--output", etc+"/tidegate.yaml")
	writeSecret(t, etc+"/postgres_url", database+"\n")
	configureConsumer(t, "/", database, nats, app)

	checkDelivers := func(order string) {
		t.Helper()
		// At boot, either may start first.
		consumer, bridge := startUnit(t, "tidegate-deliver@.service", consumerName), startUnit(t, "tidegate.service", "")
		bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
		placeOrder(t, database, order)
		testkit.AllStored(t, time.Minute, database, nats, "OUTBOX", audit.Outbox("app1"))
		app.expect(t, order, "Bearer "+bearerToken)
		app.answer()

		for _, p := range []*testkit.Process{consumer, bridge} {
			p.Signal(t, syscall.SIGTERM)
			if code := p.Wait(t, 30*time.Second); code != 0 {
				t.Errorf("exit code %d:\n%s", code, p.Log())
			}
		}
	}
	checkDelivers("1")
	run(t, "apt-get", "install", "--yes", nextVersion(t, first))
	checkDelivers("2")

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

// startUnit starts an installed unit in the folder /, with its command line, environment and credentials, and without capabilities.
func startUnit(t *testing.T, file, instance string) *testkit.Process {
	t.Helper()
	text, err := os.ReadFile("/usr/lib/systemd/system/" + file)
	if err != nil {
		t.Fatal(err)
	}
	s := loadService(t, "/", file, string(text), instance)
	t.Cleanup(func() { os.RemoveAll(s.credentials) })
	run(t, "chown", "--recursive", dynamicUser, s.credentials)

	user := []string{"--chdir=/", "setpriv", "--reuid", dynamicUser, "--regid", dynamicUser, "--clear-groups", "--bounding-set=-all", "--inh-caps=-all", "--no-new-privs"}
	return testkit.Command(t, append(s.env, "PATH=/usr/bin"), "env", append(user, s.command...)...)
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
