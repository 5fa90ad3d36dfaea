package acceptance_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

func TestDroppedSlotReachesAChatWhoseURLStaysSecret(t *testing.T) {
	t.Parallel()
	database, room := testkit.Postgres(t).PlainDatabase(t), chat.New(t)
	hook := room.Listen()
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	address := fmt.Sprint("127.0.0.1:", port)

	config := fmt.Sprintf("postgres: {url: %q}\nnats: {url: %q}\nmonitor: {interval: 1s}\n", database, testkit.NATS(t).URL())
	call := func(url string, args ...string) testkit.Call {
		env := map[string]string{"TIDEGATE_MONITOR_NOTIFY_URL": url, "TIDEGATE_MONITOR_PING_URL": url, "TIDEGATE_HTTP_LISTEN": address}
		return testkit.Call{Args: args, Config: config, Env: env}
	}
	wantNoURL := func(text string) {
		t.Helper()
		if strings.Contains(text, chat.Secret) {
			t.Errorf("a URL is shown: %s", text)
		}
	}

	for _, step := range []struct {
		url, command string
		succeeds     bool
	}{
		{hook, "migrate up", true},
		{hook, "config show", true},
		{hook, "config show --json", true},
		{"chat/" + chat.Secret, "config check", false},
		{"http://" + address + "/" + chat.Secret, "monitor --test-notify", false},
		{hook, "monitor --test-notify", true},
	} {
		code, output := testkit.Binary(t).Run(t, time.Minute, call(step.url, strings.Fields(step.command)...))
		if (code == 0) != step.succeeds {
			t.Fatalf("%+v: exit code %d: %s", step, code, output)
		}
		wantNoURL(output)
	}

	bridge := testkit.Binary(t).Start(t, testkit.Call{Args: []string{"run"}, Config: config})
	bridge.WaitReady(t, time.Minute)
	bridgeAddress := strings.TrimPrefix(bridge.URL(""), "http://")
	monitor := testkit.Binary(t).Start(t, call(hook, "monitor", "--monitor-listen", address, "--listen", bridgeAddress))
	testkit.Eventually(t, time.Minute, func() bool { return len(room.Pings()) > 0 }, "a ping arrives")
	if code, text := monitor.Get(t, "/alertz"); code != http.StatusOK || len(room.Posts()) != 1 {
		t.Fatalf("/alertz answers %d, %s. The chat has %v", code, text, room.Posts())
	}

	bridge.Kill(t)
	testkit.DropSlots(t, database)
	testkit.Eventually(t, time.Minute, func() bool { return len(room.Posts()) > 1 }, "the chat is told")
	if text := room.Posts()[1].Text; !strings.Contains(text, "CRITICAL") || !strings.Contains(text, "tidegate recover") {
		t.Errorf("the message is %s", text)
	}

	for path, want := range map[string]int{"/alertz": 503, "/readyz": 200, "/metrics": 200, "/status": 200} {
		code, text := monitor.Get(t, path)
		if code != want {
			t.Errorf("%s answers %d", path, code)
		}
		wantNoURL(text)
	}
	wantNoURL(monitor.Log())
}
