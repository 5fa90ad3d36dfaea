package accounts_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestLoneLeafNodeIsNoCluster(t *testing.T) {
	t.Parallel()
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	testkit.NATS(t, testkit.NATSWithoutJetStream(), testkit.NATSConf(fmt.Sprintf("server_name: hub\nleafnodes { listen: \"127.0.0.1:%d\" }", port)))
	leaf := testkit.NATS(t, testkit.NATSConf(fmt.Sprintf(`leafnodes { remotes: [ { url: "nats://127.0.0.1:%d" } ] }`, port)))
	s := tools{System: on(t, env.Slot, leaf, "")}

	if output := s.doctor(t); strings.Contains(output, "cluster") {
		t.Errorf("doctor sees a cluster:\n%s", output)
	}

	_, output := s.Program.Run(t, time.Minute, testkit.Call{
		Args: []string{"init", "--config", t.TempDir() + "/tidegate.yaml"},
		Env:  map[string]string{"TIDEGATE_POSTGRES_URL": s.URL, "TIDEGATE_NATS_URL": leaf.URL()},
	})
	if !strings.Contains(output, "public.outbox") || strings.Contains(output, "replicas") {
		t.Errorf("init has failed, or speaks of replicas:\n%s", output)
	}

	s.Config = strings.Replace(s.Config, "name: OUTBOX,", "name: OUTBOX, replicas: 3,", 1)
	await(t, "doctor", s.doctor, "this nats-server is in no cluster")
}

// One configuration may serve at a hub and behind its leaf nodes.
func TestServersOwnDomainNeedsNoPermissions(t *testing.T) {
	t.Parallel()
	hub := testkit.NATS(t, testkit.NATSDomain("hub"), testkit.NATSBridgeUser(`permissions: {publish: ["$JS.API.>", "$KV.>", "outbox.>", "$SYS.>"]}`))
	s := tools{System: env.New(t, env.Options{NATSURL: hub.BridgeURL(), JS: hub.JetStream(t), Config: withNATSKeys(", jetstream_domain: hub")})}
	s.bridge = s.Start(t)
	testkit.Exec(t, s.URL, insertOrder)
	s.AwaitAll(t, time.Minute)

	s.bridge.WaitReady(t, time.Minute)
	if output := s.doctor(t); strings.Contains(output, "may not publish") {
		t.Errorf("doctor misses a permission:\n%s", output)
	}
}
