package deploy_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// These scripts replace systemd. They keep /etc and /run below $ROOT.
const (
	systemctl = `#!/bin/bash
case "$1 $2" in
"cat tidegate.service") cat "$ROOT/unit" ;;
"cat tidegate-monitor.service") cat "$ROOT/monitor-unit" ;;
"stop "*) kill "$(cat "$ROOT/$2.pid")" ;;
*) exit 1 ;;
esac
`
	systemdRun = `#!/bin/bash
printf '%s\n' "$@" >"$ROOT/arguments"
for (( ; ; )); do
	option=${1//\/etc\//$ROOT/etc/} && shift
	case $option in
	--unit=*) unit=${option#*=} && echo "$unit" >"$ROOT/name" && echo $$ >"$ROOT/$unit.pid" ;;
	--property=LoadCredential=*) pair=${option#*=*=} && install -D "${pair#*:}" "$ROOT/run/credentials/$unit/${pair%%:*}" ;;
	--property=Environment=*) pair=${option#*=*=} && export "${pair/\/run\//$ROOT/run/}" ;;
	--property=EnvironmentFile=*) file=${option#*=*=} && while read -r pair; do export "$pair"; done <"${file#-}" ;;
	--) break ;;
	esac
done
set -- "${@//\$\$/\$}"
exec "${@/#\/etc\//$ROOT/etc/}"
`
)

// machine is a folder that stands for the root of a machine or container.
type machine struct {
	root string
	env  []string
}

// newMachine returns a machine with tidegate.service and a drop-in.
func newMachine(t *testing.T, dropIn string) machine {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has systemd")
	}
	root := t.TempDir()
	m := machine{root, []string{"ROOT=" + root, "PATH=" + root + "/bin:" + filepath.Dir(testkit.Binary(t).Path()) + ":/usr/bin:/bin"}}
	m.write(t, "bin/systemctl", systemctl)
	m.write(t, "bin/systemd-run", systemdRun)
	m.write(t, "unit", read(t, units[0])+"\n# override.conf\n[Service]\n"+dropIn+"\n")
	m.write(t, "etc/tidegate/postgres_url", "")
	return m
}

func (m machine) write(t *testing.T, path, text string) {
	t.Helper()
	path = filepath.Join(m.root, path)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

func (m machine) read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(m.root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// exec starts tidegate-exec.
func (m machine) exec(t *testing.T, args ...string) *testkit.Process {
	t.Helper()
	script, err := filepath.Abs("packages/tidegate-exec")
	if err != nil {
		t.Fatal(err)
	}
	return testkit.Command(t, m.env, script, args...)
}

// unusedAddress returns a local address at which nothing listens.
func unusedAddress(t *testing.T) string {
	t.Helper()
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", port)
}

// inPod returns a function that starts tidegate with the environment of the pod for commands.
func (m machine) inPod(t *testing.T, bridge string) func(*testing.T, ...string) *testkit.Process {
	t.Helper()
	local := strings.NewReplacer("/etc/", m.root+"/etc/", "tidegate:9464", bridge)
	var env []string
	for _, e := range document[deployment](t, "deploy/kubernetes/exec.yaml").container(t).Env {
		env = append(env, e.Name+"="+local.Replace(e.Value))
	}
	return func(t *testing.T, args ...string) *testkit.Process {
		t.Helper()
		var localArgs []string
		for _, arg := range args {
			localArgs = append(localArgs, local.Replace(arg))
		}
		return testkit.Command(t, env, testkit.Binary(t).Path(), localArgs...)
	}
}

// TestRecoverRunsWhereTheBridgeIsDeployed drops the slot of a database that requires a password, which is only in the supervisor's file.
func TestRecoverRunsWhereTheBridgeIsDeployed(t *testing.T) {
	const password = "only-in-the-file"
	for _, supervisor := range []string{"systemd", "kubernetes"} {
		t.Run(supervisor, func(t *testing.T) {
			database, nats, listen := testkit.Postgres(t, testkit.Password(password)).PlainDatabase(t), testkit.NATS(t), unusedAddress(t)
			m := newMachine(t, "Environment=TIDEGATE_HTTP_LISTEN="+listen)
			m.write(t, "etc/tidegate/tidegate.yaml", strings.Replace(read(t, "deploy/kubernetes/tidegate.yaml"), "nats://nats:4222", nats.URL(), 1))
			start, secret := m.exec, "etc/tidegate/postgres_url"
			if supervisor == "kubernetes" {
				start, secret = m.inPod(t, listen), "etc/tidegate-secrets/postgres-url"
			}
			m.write(t, secret, database+"\n")
			check := func(want int, args ...string) {
				t.Helper()
				p := start(t, args...)
				if code := p.Wait(t, time.Minute); code != want {
					t.Fatalf("%v ended with %d, want %d:\n%s", args, code, want, p.Log())
				}
			}
			const insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'OrderPlaced', '{}')"
			if code, out := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: []string{"migrate", "up", "--url", database}}); code != 0 {
				t.Fatal(out)
			}
			bridge := start(t, "run")
			bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
			testkit.Exec(t, database, insert)
			testkit.AllStored(t, time.Minute, database, nats, "OUTBOX", audit.Outbox("app"))
			bridge.Signal(t, syscall.SIGTERM)
			bridge.Wait(t, time.Minute)

			testkit.Exec(t, database, "DO $$ BEGIN WHILE EXISTS (SELECT FROM pg_replication_slots WHERE active) LOOP PERFORM pg_sleep(0.05); END LOOP; END $$")
			testkit.Exec(t, database, "SELECT pg_drop_replication_slot('tidegate')")
			testkit.Exec(t, database, insert)
			check(3, "recover")
			check(0, "recover", "--yes", "--rate", "100")
			testkit.AllStored(t, time.Minute, database, nats, "OUTBOX", audit.Outbox("app"))
			check(0, "status")
			check(0, "doctor")
			if supervisor == "systemd" && strings.Contains(m.read(t, "arguments"), password) {
				t.Error("the password is on the command line")
			}
			bridge = start(t, "run")
			bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
			check(0, "verify")
			bridge.Signal(t, syscall.SIGTERM) // a kill would end only the script that has started it
			bridge.Wait(t, time.Minute)
			conn, err := net.Dial("tcp", listen)
			if err == nil {
				conn.Close()
				t.Error("the bridge has outlived its command")
			}
		})
	}
}

func TestExecPodRunsWhileAllServersAreDown(t *testing.T) {
	m, nowhere := machine{root: t.TempDir()}, unusedAddress(t)
	m.write(t, "etc/tidegate-secrets/postgres-url", "postgres://tidegate:x@"+nowhere+"/app?sslmode=disable")
	for _, kind := range []string{"wal", "poll"} {
		m.write(t, "etc/tidegate/tidegate.yaml", strings.NewReplacer("nats:4222", nowhere, "kind: wal", "kind: "+kind).Replace(read(t, "deploy/kubernetes/tidegate.yaml")))
		pod := m.inPod(t, nowhere)(t, document[deployment](t, "deploy/kubernetes/exec.yaml").container(t).Args...)
		again := func() bool { return strings.Count(pod.Log(), "No bridge answers") > 1 }
		testkit.Eventually(t, 30*time.Second, again, "%s: the status is shown again", kind)
		pod.Signal(t, syscall.SIGTERM)
		if code := pod.Wait(t, 10*time.Second); code != 0 {
			t.Errorf("%s: the pod ended with %d", kind, code)
		}
	}
}

func TestExecFollowsDropIns(t *testing.T) {
	m := newMachine(t, `ExecStart=
ExecStart=/bin/echo run \
# a comment
  --config /srv/other.yaml
 User = app
LoadCredential=nats.creds:/etc/tidegate/postgres_url
Environment=A=%d/nats.creds
Environment=B=a%%db
ExecStartPre=/bin/false`)
	p := m.exec(t, "explain", "a $b", "")
	if code := p.Wait(t, time.Minute); code != 0 || p.Log() != "--config /srv/other.yaml explain a $b \n" {
		t.Errorf("exit code %d: %q", code, p.Log())
	}
	_, got, _ := strings.Cut(strings.ReplaceAll(m.read(t, "arguments"), strings.TrimSpace(m.read(t, "name")), "UNIT"), "--property=")
	want := `User=tidegate
LoadCredential=postgres_url:/etc/tidegate/postgres_url
Environment=TIDEGATE_POSTGRES_URL_FILE=/run/credentials/UNIT/postgres_url
Environment=TMPDIR=/var/tmp
Environment=GOTRACEBACK=crash
DynamicUser=yes
UMask=0077
PrivateTmp=yes
User=app
LoadCredential=nats.creds:/etc/tidegate/postgres_url
Environment=A=/run/credentials/UNIT/nats.creds
Environment=B=a%db
--
/bin/echo
--config
/srv/other.yaml
explain
a $$b

`
	if got = strings.ReplaceAll(got, "--property=", ""); got != want {
		t.Errorf("systemd-run got\n%s\nwant\n%s", got, want)
	}
}

func TestExecRefusesWhatItCannotReproduce(t *testing.T) {
	for dropIn, args := range map[string][]string{
		"":                                   nil,
		"# only a flag":                      {"--help"},
		"ExecStart=tidegate run $OPTIONS":    {"recover"},
		"ExecStart=tidegate run -c 'a b'":    {"recover"},
		"ExecStart=/bin/env tidegate run":    {"recover"},
		"ExecStart=tidegate run -c %E/a.yml": {"recover"},
	} {
		p := newMachine(t, dropIn).exec(t, args...)
		if code := p.Wait(t, time.Minute); code != 2 || !strings.HasPrefix(p.Log(), "tidegate-exec: ") {
			t.Errorf("%q: exit code %d: %s", dropIn, code, p.Log())
		}
	}
}
