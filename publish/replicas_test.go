package publish_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func wantReplicas(t *testing.T, c *publish.Conn, s publish.StreamConfig, want int) {
	t.Helper()
	s.Create = true
	stream, err := c.EnsureStream(t.Context(), s, []string{s.Name}, false)
	succeed(t, err)
	if stream.Replicas != want {
		t.Errorf("stream %s has %d replicas, want %d", s.Name, stream.Replicas, want)
	}
}

// The client knows one address, and the servers announce no others.
func TestReplicasAreChosenOnACluster(t *testing.T) {
	testkit.RealClock(t, "the elections of a cluster")
	t.Parallel()
	cluster := testkit.StartNATSCluster(t)
	c := connectHosted(t, publish.Config{URL: cluster.Servers[0].URL(), Streams: []string{"GIVEN"}})
	wantReplicas(t, c, publish.StreamConfig{Name: "CHOSEN"}, 3)
	wantReplicas(t, c, publish.StreamConfig{Name: "GIVEN", Replicas: 1}, 1)
	wantReplicas(t, c, publish.StreamConfig{Name: "GIVEN"}, 1) // it exists

	_, err := publish.OpenCheckpoints(t.Context(), c, 0, jetstream.FileStorage)
	succeed(t, err)
	_, err = c.EnsureParkedBucket(t.Context(), 1, false)
	succeed(t, err)
	wantReplicas(t, c, publish.StreamConfig{Name: "KV_" + publish.Bucket}, 3)
	wantReplicas(t, c, publish.StreamConfig{Name: publish.ParkedStream}, 1)
}

func TestChosenReplicasFitTheAccount(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	operator := testkit.NewNATSOperator(t, "--js-tier=3", "--js-disk-storage=10m")
	operator.NSC(t, "edit", "account", "--js-tier=1", "--js-disk-storage=1g")
	server := testkit.StartNATSCluster(t, testkit.NATSTrusts(t, operator)).Servers[0]
	c := connectHosted(t, publish.Config{URL: server.URL(), CredsFile: operator.OwnCredsFile()})
	wantReplicas(t, c, publish.StreamConfig{Name: "SMALL", MaxBytes: 1 << 20}, 3)
	wantReplicas(t, c, publish.StreamConfig{Name: "LARGE", MaxBytes: 100 << 20}, 1)

	operator.NSC(t, "edit", "account", "--rm-js-tier=3")
	operator.Push(t, server)
	wantReplicas(t, c, publish.StreamConfig{Name: "SINGLE"}, 1)
}

// Three replicas of either stream would fit, and would leave the other no room.
func TestChosenReplicasLeaveRoomForAllStreams(t *testing.T) {
	testkit.RealClock(t, "the elections of a cluster")
	t.Parallel()
	cluster := testkit.StartNATSCluster(t, testkit.NATSAccount("jetstream: {max_file: 100MB, max_mem: 10MB}"))
	planned := []publish.StreamConfig{{Name: "A", Create: true, MaxBytes: 30 << 20}, {Name: "B", Create: true, MaxBytes: 30 << 20}, {Name: "C", Create: true}}
	for _, s := range planned { // each with a connection of its own, as after a restart
		wantReplicas(t, connectHosted(t, publish.Config{URL: cluster.Servers[0].URL(), Planned: planned}), s, 1)
	}
}

// A supercluster would take another cluster for replicas that this one cannot hold.
func TestChosenReplicasStayInTheClusterIfItsServersAreHidden(t *testing.T) {
	testkit.RealClock(t, "the elections of a cluster")
	t.Parallel()
	servers := testkit.StartNATSCluster(t).Servers
	all := servers[0].URL() + "," + servers[1].URL() + "," + servers[2].URL()
	for name, url := range map[string]string{"HIDDEN": servers[0].URL(), "SEEN": all} {
		c := connectHosted(t, publish.Config{URL: url})
		wantReplicas(t, c, publish.StreamConfig{Name: name}, 3)
		stream, err := c.JetStream().Stream(t.Context(), name)
		succeed(t, err)
		info := stream.CachedInfo()
		if at := info.Config.Placement; (at != nil && at.Cluster == info.Cluster.Name) != (name == "HIDDEN") {
			t.Errorf("stream %s has the placement %+v", name, at)
		}
	}
}

func TestASingleServerBehindALeafNodeGetsOneReplica(t *testing.T) {
	t.Parallel()
	h := testkit.StartHostedNATS(t)
	c := connectHosted(t, publish.Config{URL: h.Leaf.URL(), Domain: testkit.HostedDomain})
	wantReplicas(t, c, publish.StreamConfig{Name: "S"}, 1)
}
