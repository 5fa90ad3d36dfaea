package examples_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A client that may reconnect without limit still closes its connection when its login is refused.
func TestConsumersFailWhenTheirConnectionIsClosedForGood(t *testing.T) {
	testkit.Long(t)
	bin := t.TempDir()
	build(t, ".", "go", "build", "-o", bin, "./tiles")
	installTypeScript(t)
	server := testkit.NATS(t)
	stream := server.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>", "geo.>"}})
	env := []string{"NATS_URL=" + server.URL()}
	running := map[string]*testkit.Process{
		"tiles":    testkit.Command(t, env, filepath.Join(bin, "tiles"), t.TempDir()),
		"shipping": testkit.Command(t, env, "node", absolute(t, "typescript/consumer.ts")),
	}
	for name := range running {
		testkit.Eventually(t, startTimeout, func() bool {
			c, err := stream.Consumer(t.Context(), name)
			return err == nil && c.CachedInfo().NumWaiting > 0
		}, "%s waits for messages", name)
	}
	server.Reconfigure(t, testkit.NATSToken("new"))
	for name, p := range running {
		t.Run(name, func(t *testing.T) {
			if code := p.Wait(t, startTimeout); code != 1 || !strings.Contains(strings.ToLower(p.Log()), "authorization violation") {
				t.Errorf("exit code %d, want 1 and the cause: %s", code, p.Log())
			}
		})
	}
}
