package deploy_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

// notifyCommand returns the words that follow a prefix in the command of docs/deploy.md that posts a test message.
func notifyCommand(t *testing.T, prefix string) []string {
	t.Helper()
	return strings.Fields(match(t, regexp.QuoteMeta(prefix)+" (.*--test-notify)", read(t, "docs/deploy.md")))
}

// checkPosts checks that a command, which is given the URL of a chat, posts one message there.
func checkPosts(t *testing.T, start func(url string) *testkit.Process) {
	t.Helper()
	room := chat.New(t)
	p := start(room.Listen())
	if code := p.Wait(t, time.Minute); code != 0 || len(room.Posts()) != 1 {
		t.Errorf("exit code %d, and the chat has %v:\n%s", code, room.Posts(), p.Log())
	}
}

func TestUnitsPostToAChat(t *testing.T) {
	m := newMachine(t, "")
	m.write(t, "monitor-unit", read(t, units[1]))
	m.write(t, "etc/tidegate/tidegate.yaml", read(t, "deploy/kubernetes/tidegate.yaml"))
	m.write(t, "etc/tidegate/postgres_url", "postgres://tidegate:x@"+unusedAddress(t)+"/app")
	loadService(t, m.root, filepath.Base(units[1]), read(t, units[1]), "") // It needs no further file.

	checkPosts(t, func(url string) *testkit.Process {
		m.write(t, "etc/tidegate/monitor_environment", "TIDEGATE_MONITOR_NOTIFY_URL="+url+"\n")
		return m.exec(t, notifyCommand(t, "sudo tidegate-exec")...)
	})
	bridge := loadService(t, m.root, filepath.Base(units[0]), read(t, units[0]), "")
	if strings.Contains(m.read(t, "arguments")+strings.Join(bridge.env, " "), chat.Secret) {
		t.Error("the URL is on the command line, or in the bridge's environment")
	}

	checkPosts(t, func(url string) *testkit.Process {
		file := strings.Replace(match(t, `(?m)^EnvironmentFile=(.*)$`, read(t, consumerUnit)), "%i", "shipping", 1)
		m.write(t, file, "FLAGS="+exampleFlags(t)+"\nINBOX_NOTIFY_URL="+url+"\n")
		return testkit.Command(t, m.env, m.root+"/bin/systemd-run", notifyCommand(t, "sudo systemd-run")...)
	})
}

// TestPodsPostToAChat ends each secret with a line break, as kubectl create secret --from-file does.
func TestPodsPostToAChat(t *testing.T) {
	m := machine{root: t.TempDir()}
	m.write(t, "etc/tidegate/tidegate.yaml", read(t, "deploy/kubernetes/tidegate.yaml"))
	m.write(t, "etc/tidegate-secrets/postgres-url", "postgres://tidegate:x@"+unusedAddress(t)+"/app\n")

	for name, file := range map[string]string{"tidegate-monitor": deployments[1], "tidegate-deliver-shipping": consumerDeployment} {
		checkPosts(t, func(url string) *testkit.Process {
			secret := map[string]string{"notify-url": url + "\n", "ping-url": url + "\n"}
			var env []string
			for _, e := range document[deployment](t, file).container(t).Env {
				env = append(env, e.Name+"="+e.Value+secret[e.From.Secret.Key])
			}
			return m.inContainer(t, env, notifyCommand(t, "kubectl exec deploy/"+name+" -- tidegate"))
		})
	}
}

func TestComposeServicesPostToAChat(t *testing.T) {
	m := machine{root: t.TempDir()}
	m.write(t, "etc/tidegate/tidegate.yaml", read(t, "deploy/compose/tidegate.yaml"))
	services := document[struct {
		Services map[string]struct{ Environment map[string]string }
	}](t, "docker-compose.yml").Services

	for name, prefix := range map[string]string{"monitor": "TIDEGATE_MONITOR_", "deliver": "INBOX_"} {
		checkPosts(t, func(url string) *testkit.Process {
			dotEnv := map[string]string{prefix + "NOTIFY_URL:-": url, prefix + "PING_URL:-": url}
			var env []string
			for variable, value := range services[name].Environment {
				env = append(env, variable+"="+os.Expand(value, func(reference string) string { return dotEnv[reference] }))
			}
			if !slices.Contains(env, prefix+"PING_URL="+url) {
				t.Errorf("service %s has no URL to ping", name)
			}
			return m.inContainer(t, env, notifyCommand(t, "docker compose exec "+name+" tidegate"))
		})
	}
}

// inContainer starts tidegate with the machine's /etc.
func (m machine) inContainer(t *testing.T, env, args []string) *testkit.Process {
	t.Helper()
	replaceIn(env, "/etc/", m.root+"/etc/")
	replaceIn(args, "/etc/", m.root+"/etc/")
	return testkit.Command(t, env, testkit.Binary(t).Path(), args...)
}
