package outboxes_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestOnlyANewStreamInAWholeClusterGetsThreeReplicas(t *testing.T) {
	t.Parallel()
	s, cluster := newSystem(t, "brighter"), testkit.StartNATSCluster(t)
	replicates := func(url string) bool {
		s.command("init", "--force", "--url", s.url, "--role", s.role.Name, "--nats-url", url, "-o", s.file)
		return strings.Contains(read(t, s.file), "replicas: 3")
	}
	all := cluster.URL()
	if replicates(s.nats.URL()) || !replicates(all) {
		t.Fatalf("only the cluster should get replicas:\n%s", read(t, s.file))
	}
	one := cluster.Servers[0].URL() // the servers announce no others, as with NATS' Helm chart
	if !replicates(one) {
		t.Error("one address of the cluster gets no replicas")
	}
	s.grant()
	if out := s.command("doctor"); strings.Contains(out, "stream-replicas") {
		t.Errorf("doctor objects to three replicas:\n%s", out)
	}

	js := cluster.JetStream(t)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}}); err != nil {
		t.Fatal(err)
	}
	if replicates(all) {
		t.Error("init writes replicas that the existing stream does not have")
	}
	out := s.command("doctor")
	for _, want := range []string{"warn     stream-replicas OUTBOX  one copy in a cluster", "streams[0].replicas: 3", "nats stream edit OUTBOX --force --replicas=3"} {
		if !strings.Contains(out, want) || strings.Contains(out, "first make sure") {
			t.Errorf("doctor does not just print %q:\n%s", want, out)
		}
	}

	if err := js.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	cluster.Servers[2].Stop(t)
	if replicates(all) {
		t.Error("init writes three replicas for two servers")
	}
}

func TestInitLeavesTheReplicasToTheBridgeIfItMayNotCountTheServers(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "brighter")
	cluster := testkit.StartNATSCluster(t, testkit.NATSBridgeUser(`permissions: {publish: {deny: ["$SYS.>"]}}`))

	out := s.command("init", "--url", s.url, "--nats-url", cluster.Servers[0].BridgeURL(), "-o", s.file)
	if strings.Contains(out, "Violation") || strings.Contains(read(t, s.file), "replicas:") {
		t.Errorf("init printed:\n%s\nand wrote:\n%s", out, read(t, s.file))
	}
}

func TestInitAsksForMaxAgeIfTheAccountRequiresASize(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "brighter")
	hosted := testkit.StartHostedNATS(t)
	asks := func(url string) bool {
		s.command("init", "--force", "--url", s.url, "--nats-url", url, "-o", s.file)
		return strings.Contains(read(t, s.file), "max_age: !choose")
	}
	if asks(s.nats.URL()) || !asks(hosted.Hub.URL()) {
		t.Fatalf("only the account that requires a size should get the question:\n%s", read(t, s.file))
	}

	hosted.Hub.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxBytes: 1 << 20})
	if asks(hosted.Hub.URL()) {
		t.Error("init asks about a stream that exists")
	}
}

func TestDoctorKnowsTheDefaultLimitOfConsumers(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "brighter")
	s.draft("wal")
	s.grant()
	s.nats.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	js := s.nats.JetStream(t)
	create := func(n int) error {
		_, err := js.CreateConsumer(t.Context(), "OUTBOX", jetstream.ConsumerConfig{Durable: fmt.Sprint("c", n), MemoryStorage: true})
		return err
	}
	for n := range 1000 {
		if err := create(n); err != nil {
			t.Fatal(err)
		}
	}
	full := create(1000) != nil // older servers have no limit
	if out := s.command("doctor"); strings.Contains(out, "reach max_consumers") != full {
		t.Errorf("the stream is full: %t, but doctor says:\n%s", full, out)
	}
}
