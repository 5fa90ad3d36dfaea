package deploy_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

type composeProject struct{ Services map[string]composeService }

type composeService struct {
	Image               string
	Command, Entrypoint []string
	Environment         map[string]*string
	Grace               string `json:"stop_grace_period"`
	Build               *struct{ Dockerfile string }
	HealthCheck         *struct{ Test []string }
	Volumes             []struct{ Type, Source, Target string }
	Ports               []struct {
		HostIP string `json:"host_ip"`
		Target int
	}
}

// project loads docker-compose.yml as docker compose does, with all profiles and an empty environment.
func project(t *testing.T) composeProject {
	t.Helper()
	file, err := filepath.Abs("../docker-compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	return testkit.Tool[composeProject](t, "compose", file)
}

func TestComposeMountsPortsAndVersionsAreCorrect(t *testing.T) {
	p := project(t)
	for name, service := range p.Services {
		for _, v := range service.Volumes {
			if v.Type != "bind" {
				continue
			}
			if _, err := os.Stat(v.Source); err != nil {
				t.Errorf("service %s: %v", name, err)
			}
		}
		if service.Build != nil && service.Build.Dockerfile != "deploy/Dockerfile" {
			t.Errorf("service %s is built from %s", name, service.Build.Dockerfile)
		}
		for _, port := range service.Ports {
			if port.HostIP != "127.0.0.1" {
				t.Errorf("service %s: port %d listens on all interfaces, want 127.0.0.1", name, port.Target)
			}
		}
	}
	if want, got := "nats:"+moduleVersion(t, "github.com/nats-io/nats-server/v2")+"-alpine", p.Services["nats"].Image; !strings.HasPrefix(got, want+"@") {
		t.Errorf("the image of NATS is %s, the tests use %s", got, want)
	}
}

// moduleVersion returns a module's version in go.mod, without the v.
func moduleVersion(t *testing.T, module string) string {
	t.Helper()
	m := regexp.MustCompile(regexp.QuoteMeta(module) + ` v(\S+)`).FindStringSubmatch(read(t, "go.mod"))
	if m == nil {
		t.Fatalf("go.mod has no %s", module)
	}
	return m[1]
}

func TestComposeNATSServerSyncsEveryWrite(t *testing.T) {
	o, err := natsserver.ProcessConfigFile("compose/nats.conf")
	if err != nil {
		t.Fatal(err)
	}
	if !o.SyncAlways || !o.JetStream || o.StoreDir != "/data" || o.Port != 4222 || o.HTTPPort != 8222 {
		t.Errorf("sync always %v, jetstream %v, store %s, ports %d and %d", o.SyncAlways, o.JetStream, o.StoreDir, o.Port, o.HTTPPort)
	}
}

// composeSetup has the services of docker-compose.yml. They run without containers, but with the same commands, settings and files.
type composeSetup struct {
	pg      *testkit.PG
	nats    *testkit.NATSServer
	bridge  *testkit.Process
	monitor *testkit.Process
	url     string // of the database app
	config  string // tidegate.yaml, with local addresses
	// call returns the command and the environment of a service, with local addresses.
	call func(service string) testkit.Call
}

// startCompose starts the services in order. It replaces their host names by local addresses.
func startCompose(t *testing.T) *composeSetup {
	t.Helper()
	p := project(t)
	in := &composeSetup{pg: testkit.Postgres(t, settings(p.Services["postgres"])...), nats: testkit.NATS(t)}
	admin := in.pg.URL("postgres")
	testkit.Exec(t, admin, "CREATE ROLE app SUPERUSER LOGIN PASSWORD 'app'")
	testkit.Exec(t, admin, "CREATE DATABASE app OWNER app")
	testkit.Exec(t, in.pg.URL("app"), "CREATE EXTENSION postgis")
	in.url = in.pg.URL("app")
	localize := func(s string) string {
		host := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(in.url)
		return strings.NewReplacer("postgres:5432", host, "nats:4222", in.nats.Address(), "/role.sql", "compose/role.sql").Replace(s)
	}
	call := func(service string) testkit.Call {
		s, c := p.Services[service], testkit.Call{Env: map[string]string{}}
		for _, arg := range s.Command {
			c.Args = append(c.Args, localize(arg))
		}
		for name, value := range s.Environment {
			if value != nil && name != "TIDEGATE_HTTP_LISTEN" {
				c.Env[name] = localize(*value)
			}
		}
		return c
	}
	in.call, in.config = call, localize(read(t, "deploy/compose/tidegate.yaml"))
	program := testkit.Binary(t)
	if code, out := program.Run(t, time.Minute, call("migrate")); code != 0 {
		t.Fatalf("migrate ended with %d: %s", code, out)
	}
	role := p.Services["role"]
	for range 2 { // compose runs it again at every start
		psql := exec.CommandContext(t.Context(), role.Entrypoint[0])
		for _, arg := range role.Entrypoint[1:] {
			psql.Args = append(psql.Args, localize(arg))
		}
		psql.Env = os.Environ()
		for name, value := range call("role").Env {
			psql.Env = append(psql.Env, name+"="+value)
		}
		if out, err := psql.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", psql.Args, err, out)
		}
	}
	start := func(service string, args ...string) *testkit.Process {
		c := call(service)
		c.Env["TIDEGATE_MONITOR_INTERVAL"] = "1s"
		file := slices.Index(c.Args, "--config")
		c.Args, c.Config = append(slices.Delete(c.Args, file, file+2), args...), in.config
		if in.bridge != nil {
			c.Env["TIDEGATE_HTTP_LISTEN"] = strings.TrimPrefix(in.bridge.URL(""), "http://")
		}
		return program.Start(t, c)
	}
	in.bridge = start("tidegate")
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	in.monitor = start("monitor", fmt.Sprintf("--monitor-listen=127.0.0.1:%d", port))
	in.bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
	return in
}

// settings returns the PostgreSQL settings in a service's command.
func settings(s composeService) []testkit.PGOption {
	var options []testkit.PGOption
	for _, arg := range s.Command {
		if name, value, ok := strings.Cut(arg, "="); ok {
			options = append(options, testkit.Conf(name, value))
		}
	}
	return options
}

func TestARecoveryHasRoomOnADisk(t *testing.T) {
	services := project(t).Services
	for _, name := range []string{"tidegate", "standby"} {
		onDisk := false
		for _, v := range services[name].Volumes {
			onDisk = onDisk || v.Type == "volume" && v.Target == "/tmp"
		}
		if !onDisk {
			t.Errorf("service %s has no volume at /tmp", name)
		}
	}
	if unit, err := os.ReadFile("systemd/tidegate.service"); !strings.Contains(string(unit), "\nEnvironment=TMPDIR=/var/tmp\n") {
		t.Errorf("the unit leaves temporary files in /tmp: %v", err)
	}
}
