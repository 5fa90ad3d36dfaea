package faults_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/publish"
)

// clusterFaults are faults of three nats-servers with three replicas of the stream and of the checkpoint.
func clusterFaults() []fault {
	killed, isolated, follower, rolled, restarted, released := &cluster{}, &cluster{}, &cluster{}, &cluster{}, &cluster{}, &cluster{}
	return []fault{
		{
			name: "R3: leader killed", description: "the server that leads the stream is killed, and started after the outage; the other two continue",
			setUp: killed.setUp, compare: killed.compare, inject: killed.killLeader,
		},
		{
			name: "R3: leader isolated", description: "the server that leads the stream is cut off from the other two for 8 s, while the bridge stays connected to it",
			setUp: isolated.setUpOneAddress, compare: isolated.compare, inject: isolated.isolateLeader,
		},
		{
			name: "R3: follower isolated", description: "a server that leads neither the stream nor the checkpoint is cut off for 8 s; the bridge is connected to the leader, and continues",
			setUp: follower.setUpOneAddress, compare: follower.compare, inject: follower.isolateFollower,
		},
		{
			name: "R3: restarted one by one", description: "each server is shut down and started, and then the next one once all replicas are current",
			setUp: rolled.setUp, compare: rolled.compare, inject: rolled.restartEach,
		},
		{
			name: "R3: all restarted", description: "all three servers are killed, and started after the outage; the fault ends when they have elected leaders, which takes some seconds",
			setUp: restarted.setUp, compare: restarted.compare, inject: restarted.restartAll,
		},
		{
			name: "R3: leader killed during a release", description: "2,000 parked rows are retried; the server that leads their bucket is killed when half of them are left, and started after the outage",
			parks: true, setUp: released.setUpPoison, compare: released.compare, inject: released.killLeaderOfBucket,
		},
	}
}

// cluster is the cluster of nats-servers of one fault.
type cluster struct{ *testkit.NATSCluster }

const replicatedConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s, replicas: 3}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}]
nats: {url: "{{.NATS}}"}
`

// bridgeServer is the server of a bridge that has only one address.
const bridgeServer = 0

// progress returns the stream behind the KV bucket in which the bridge records its progress.
func (tr *testRun) progress() string {
	if tr.Mode.Polls() {
		return publish.ParkedStream
	}
	return "KV_" + publish.Bucket
}

// isolation is longer than the stream's duplicate window, and than the time after which an isolated leader steps down.
const isolation = 8 * time.Second

// setUp configures the bridge with the addresses of all servers.
func (c *cluster) setUp(t *testing.T, o *env.Options) func(*testRun) {
	t.Helper()
	c.NATSCluster = testkit.StartNATSCluster(t, leastprivilege.NATS(t, o.Mode.Configure(replicatedConfig)))
	o.NATSURL, o.AdminURL, o.JS, o.Servers, o.Config = c.BridgeURL(), c.URL(), c.JetStream(t), c.Servers[:], replicatedConfig
	return nil
}

// setUpPoison does the same as setUp, with a stream and an outbox that allow unpublishable rows.
func (c *cluster) setUpPoison(t *testing.T, o *env.Options) func(*testRun) {
	t.Helper()
	c.setUp(t, o)
	after := withStrictLimits(t, o)
	o.Config = strings.Replace(o.Config, "duplicate_window: 2s", "duplicate_window: 2s, replicas: 3", 1)
	return func(tr *testRun) {
		tr.replicas = 3
		after(tr)
	}
}

// setUpOneAddress configures the bridge with the address of one server, so that the test knows where it is connected.
func (c *cluster) setUpOneAddress(t *testing.T, o *env.Options) func(*testRun) {
	t.Helper()
	c.setUp(t, o)
	o.NATSURL, o.JS = c.Servers[bridgeServer].BridgeURL(), c.Servers[bridgeServer].JetStream(t)
	return nil
}

// awaitReplicas waits until all replicas are current, so that only one fault is active at a time.
func (c *cluster) awaitReplicas(tr *testRun) {
	tr.Helper()
	c.InSync(tr, tr.JS, env.Stream, patience)
	c.InSync(tr, tr.JS, tr.progress(), patience)
}

func (c *cluster) killLeader(tr *testRun) {
	c.awaitReplicas(tr)
	leader := c.Leader(tr, tr.JS, env.Stream)
	c.Servers[leader].Kill9(tr)
	tr.AwaitStored(tr, 50) // by the other two
	tr.waitOutage()
	c.Servers[leader].Start(tr)
}

func (c *cluster) isolateLeader(tr *testRun) {
	c.awaitReplicas(tr)
	c.MakeLeader(tr, tr.JS, env.Stream, bridgeServer)
	tr.AwaitStored(tr, 50)
	others := c.Servers[1].JetStream(tr)
	c.Isolate(bridgeServer)
	tr.wait(isolation)
	if c.Leader(tr, others, env.Stream) == bridgeServer {
		tr.Errorf("round %d: the other servers elected no leader", tr.round)
	}
	c.Rejoin(bridgeServer)
}

func (c *cluster) isolateFollower(tr *testRun) {
	c.awaitReplicas(tr)
	c.MakeLeader(tr, tr.JS, env.Stream, bridgeServer)
	c.MakeLeader(tr, tr.JS, tr.progress(), bridgeServer) // otherwise the checkpoint may need an election first
	tr.AwaitStored(tr, 50)
	follower := 1 + tr.random.IntN(2)
	before, _ := tr.Stored()
	c.Isolate(follower)
	tr.wait(isolation)
	c.Rejoin(follower)
	if after, ok := tr.Stored(); ok && after < before+50 {
		tr.Errorf("round %d: %d messages were stored while a follower was away", tr.round, after-before)
	}
}

func (c *cluster) restartEach(tr *testRun) {
	for _, server := range c.Servers {
		c.awaitReplicas(tr)
		server.Restart(tr)
	}
}

func (c *cluster) restartAll(tr *testRun) {
	c.awaitReplicas(tr)
	for _, server := range c.Servers {
		server.Kill9(tr)
	}
	tr.waitOutage()
	for _, server := range c.Servers {
		server.Start(tr)
	}
	c.Leader(tr, tr.JS, env.Stream)
	c.Leader(tr, tr.JS, tr.progress())
}

func (c *cluster) killLeaderOfBucket(tr *testRun) {
	const rows = 2000
	tr.storm(rows)
	tr.awaitParked(rows)
	c.awaitReplicas(tr)
	tr.fixAndRetry(func() {
		tr.awaitReleased(rows / 2)
		leader := c.Leader(tr, tr.JS, publish.ParkedStream)
		c.Servers[leader].Kill9(tr)
		tr.waitOutage()
		c.Servers[leader].Start(tr)
	}, slices.Concat(fixLimits, fixHeaders)...)
}

// compare waits until all replicas are current before it reads the stream.
func (c *cluster) compare(tr *testRun) *audit.Report {
	c.awaitReplicas(tr)
	return tr.Compare(tr)
}
