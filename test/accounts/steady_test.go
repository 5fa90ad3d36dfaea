package accounts_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestReplicasStayReadyThroughLeaderChangesAndReloads(t *testing.T) {
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			if mode == env.Mark {
				testkit.Long(t)
			}
			cluster := testkit.StartNATSCluster(t, testkit.NATSBridgeUser(allPermissions))
			js := cluster.JetStream(t)
			text := strings.Replace(env.Config, "name: OUTBOX,", "name: OUTBOX, replicas: 3,", 1)
			s := env.New(t, env.Options{Mode: mode, NATSURL: cluster.BridgeURL(), JS: js, Config: text})
			bridges := []*testkit.Process{s.Start(t), s.Launch(t)}
			for _, bridge := range bridges {
				testkit.Eventually(t, time.Minute, bridge.IsReady, "the bridge is ready")
			}

			for i, server := range cluster.Servers {
				testkit.Exec(t, s.URL, insertOrder)
				cluster.MakeLeader(t, js, "OUTBOX", i)
				server.Permit(t, fmt.Sprintf(`permissions: {publish: {allow: ">", deny: "other.%d"}, subscribe: ">"}`, i))
				testkit.Exec(t, s.URL, insertOrder)
				testkit.Eventually(t, time.Minute, func() bool {
					checkReady(t, bridges)
					stored, _ := s.Stored()
					return int(stored) == 2*(i+1)
				}, "the events of round %d are stored", i)
			}
			s.AwaitAll(t, time.Minute)
			checkReady(t, bridges)
		})
	}
}

func checkReady(t *testing.T, bridges []*testkit.Process) {
	t.Helper()
	for _, bridge := range bridges {
		if _, answer := bridge.Get(t, "/readyz"); !strings.Contains(answer, `"ready":true`) || strings.Contains(answer, `"permission"`) {
			t.Fatalf("/readyz answers %s", answer)
		}
	}
}
