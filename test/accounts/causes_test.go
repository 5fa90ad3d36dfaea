// Package accounts_test makes NATS fail in each way that the tools can name, such as a certificate, a login or a lost quorum. All tools
// must name the same cause, and the step that they print must cure it.
package accounts_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// scene is a system in which NATS can fail in one way. cure does what the step for that fault says, and no more.
type scene struct {
	*env.System
	fail, cure func()
}

// cause is a fault, and what each tool must say of it.
type cause struct {
	fault natsfault.Fault
	scene func(*testing.T, env.Mode) scene
	// says replaces the title and the step for a tool that has more exact words.
	says map[string][]string
}

var causes = []cause{
	{fault: natsfault.NoAnswer, scene: stoppedServer, says: map[string][]string{
		"status":  {"cannot reach NATS", "check that NATS is running"},
		"doctor":  {natsfault.NoAnswer.Step()},
		"console": {natsfault.NoAnswer.Title(), natsfault.NoAnswer.Step()},
	}},
	{fault: natsfault.ExpiredCertificate, scene: expiredServerCertificate},
	{fault: natsfault.ClientExpired, scene: expiredClientCertificate},
	{fault: natsfault.UntrustedCertificate, scene: wrongAuthority},
	{fault: natsfault.Login, scene: wrongPassword},
	{fault: natsfault.Subject, scene: deniedSubject, says: map[string][]string{
		"the log": {natsuser.GrantToBridge},
		"doctor":  {"may not publish outbox."},
	}},
	{fault: natsfault.NoHub, scene: stoppedHub},
	{fault: natsfault.NoQuorum, scene: stoppedMajority},
}

// TestAllToolsNameTheCauseAndItsStepCuresIt lets the source kinds take turns, unless it runs in its long form.
func TestAllToolsNameTheCauseAndItsStepCuresIt(t *testing.T) {
	for i, c := range causes {
		for turn, mode := range []env.Mode{env.Slot, env.Mark} {
			if testkit.IsLong() || i%2 == turn {
				t.Run(string(c.fault)+"/"+mode.String(), func(t *testing.T) {
					t.Parallel()
					c.check(t, mode)
				})
			}
		}
	}
}

func (c cause) check(t *testing.T, mode env.Mode) {
	scene := c.scene(t, mode)
	s := tools{scene.System, scene.Start(t)}
	testkit.Exec(t, s.URL, insertOrder)
	s.AwaitAll(t, time.Minute)
	s.bridge.WaitReady(t, time.Minute)

	scene.fail()
	testkit.Exec(t, s.URL, insertOrder)
	for _, tool := range []struct {
		name string
		ask  func(*testing.T) string
	}{{"the log", s.log}, {"status", s.status}, {"console", s.console}, {"doctor", s.doctor}} {
		want, hasOwnWords := c.says[tool.name]
		if !hasOwnWords {
			want = []string{c.fault.Title(), c.fault.Step()}
		}
		await(t, tool.name, tool.ask, want...)
	}

	scene.cure()
	testkit.Eventually(t, time.Minute, func() bool {
		if !s.bridge.Running() { // it ends if its login stays refused, for a supervisor to start it again
			s.bridge = s.Start(t)
		}
		stored, _ := s.Stored()
		return stored >= 2
	}, "the second event is stored")
	s.AwaitAll(t, time.Minute)
	await(t, "status", s.status, "Events are being published")
}

// on returns a system on a server. Its configuration has more keys of nats, each after a comma.
func on(t *testing.T, mode env.Mode, server *testkit.NATSServer, keys string) *env.System {
	return env.New(t, env.Options{Mode: mode, NATSURL: server.URL(), JS: server.JetStream(t), Config: withNATSKeys(keys)})
}

func withNATSKeys(keys string) string {
	return strings.Replace(env.Config, `"{{.NATS}}"`, `"{{.NATS}}"`+keys, 1)
}

func withTLS(t *testing.T, mode env.Mode) (*env.System, *testkit.NATSServer, *testkit.Certs) {
	certs := testkit.NewCerts(t, "bridge")
	server := testkit.NATS(t, testkit.NATSTLS(certs))
	keys := ", tls: {ca: " + certs.CAFile + ", cert: " + certs.ClientCertFile + ", key: " + certs.ClientKeyFile + "}"
	return on(t, mode, server, keys), server, certs
}

// fileOfBridge names a new file in a variable of the bridge, and returns the function that writes it.
func fileOfBridge(t *testing.T, s *env.System, variable string) (write func(text []byte)) {
	path := filepath.Join(t.TempDir(), "file")
	if s.Env == nil {
		s.Env = map[string]string{}
	}
	s.Env[variable] = path
	return func(text []byte) {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func stoppedServer(t *testing.T, mode env.Mode) scene {
	server := testkit.NATS(t)
	return scene{on(t, mode, server, ""), func() { server.Stop(t) }, func() { server.Start(t) }}
}

func expiredServerCertificate(t *testing.T, mode env.Mode) scene {
	s, server, certs := withTLS(t, mode)
	fail := func() {
		certs.ReissueServer(t, -time.Hour, -time.Minute)
		server.Restart(t)
	}
	cure := func() {
		certs.ReissueServer(t, -time.Hour, time.Hour)
		server.Reload(t)
	}
	return scene{s, fail, cure}
}

func expiredClientCertificate(t *testing.T, mode env.Mode) scene {
	s, server, certs := withTLS(t, mode)
	fail := func() {
		certs.ReissueClient(t, -time.Hour, -time.Minute)
		server.Restart(t)
	}
	return scene{s, fail, func() { certs.ReissueClient(t, -time.Hour, time.Hour) }}
}

// wrongAuthority concerns only the bridge.
func wrongAuthority(t *testing.T, mode env.Mode) scene {
	s, server, certs := withTLS(t, mode)
	trust := fileOfBridge(t, s, "TIDEGATE_NATS_TLS_CA")
	trust(certs.CA)
	fail := func() {
		trust(testkit.NewCerts(t, "other").CA)
		server.Restart(t)
	}
	return scene{s, fail, func() { trust(certs.CA) }}
}

const allPermissions = `permissions: {publish: ">", subscribe: ">"}`

// withBridgeUser returns a system in which only the bridge logs in, and the function that sets its password.
func withBridgeUser(t *testing.T, mode env.Mode) (*env.System, *testkit.NATSServer, func([]byte)) {
	server := testkit.NATS(t, testkit.NATSBridgeUser(allPermissions))
	s := on(t, mode, server, "")
	setPassword := fileOfBridge(t, s, "TIDEGATE_NATS_PASSWORD_FILE")
	setPassword([]byte(testkit.BridgeUser))
	s.Env["TIDEGATE_NATS_USER"] = testkit.BridgeUser
	return s, server, setPassword
}

func wrongPassword(t *testing.T, mode env.Mode) scene {
	s, server, setPassword := withBridgeUser(t, mode)
	fail := func() {
		setPassword([]byte("outdated"))
		server.Restart(t)
	}
	return scene{s, fail, func() { setPassword([]byte(testkit.BridgeUser)) }}
}

func deniedSubject(t *testing.T, mode env.Mode) scene {
	s, server, _ := withBridgeUser(t, mode)
	fail := func() { server.Permit(t, `permissions: {publish: {allow: ">", deny: "outbox.>"}, subscribe: ">"}`) }
	return scene{s, fail, func() { server.Permit(t, allPermissions) }}
}

func stoppedHub(t *testing.T, mode env.Mode) scene {
	hosted := testkit.StartHostedNATS(t)
	text := strings.Replace(withNATSKeys(", jetstream_domain: "+testkit.HostedDomain), "name: OUTBOX,", "name: OUTBOX, max_bytes: 64MiB,", 1)
	s := env.New(t, env.Options{Mode: mode, NATSURL: hosted.Leaf.URL(), JS: hosted.JetStream(t), Config: text})
	return scene{s, func() { hosted.Hub.Stop(t) }, func() { hosted.Hub.Start(t) }}
}

func stoppedMajority(t *testing.T, mode env.Mode) scene {
	cluster := testkit.StartNATSCluster(t)
	text := strings.Replace(env.Config, "name: OUTBOX,", "name: OUTBOX, replicas: 3,", 1)
	s := env.New(t, env.Options{Mode: mode, NATSURL: cluster.URL(), JS: cluster.JetStream(t), Config: text})

	each := func(do func(*testkit.NATSServer, testing.TB)) func() {
		return func() {
			do(cluster.Servers[1], t)
			do(cluster.Servers[2], t)
		}
	}
	return scene{s, each((*testkit.NATSServer).Stop), each((*testkit.NATSServer).Start)}
}
