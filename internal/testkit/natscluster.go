package testkit

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// clusterSize is the smallest cluster that survives the loss of a server.
const clusterSize = 3

// NATSCluster is a JetStream cluster of three nats-servers. They reach each other only through proxies, one for each
// direction, so that any server can be isolated while its clients stay connected. The methods must be called from the
// test's goroutine.
type NATSCluster struct {
	Servers [clusterSize]*NATSServer
	routes  [clusterSize][clusterSize]*Proxy // from, to
}

// StartNATSCluster starts the servers and waits until JetStream can place a stream on all of them.
func StartNATSCluster(t testing.TB, options ...NATSOption) *NATSCluster {
	t.Helper()
	c := &NATSCluster{}
	var ports [clusterSize]int
	for i := range ports {
		port, err := pgcluster.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		ports[i] = port
	}
	for from := range clusterSize {
		for to, port := range ports {
			if from != to {
				c.routes[from][to] = NewProxy(t, fmt.Sprintf("127.0.0.1:%d", port))
			}
		}
	}
	for i := range c.Servers {
		own := []NATSOption{natsName(serverName(i)), NATSConf(c.clusterConf(i, ports[i]))}
		c.Servers[i] = NATS(t, append(own, options...)...)
	}
	Eventually(t, startTimeout, c.placesReplicas, "the cluster places a stream on all servers")
	return c
}

func serverName(i int) string { return fmt.Sprintf("n%d", i) }

func natsName(name string) NATSOption { return func(o *natsOptions) { o.name = name } }

// clusterConf advertises an address where nothing listens, so that the servers cannot bypass the proxies.
func (c *NATSCluster) clusterConf(i, port int) string {
	var routes []string
	for _, p := range c.routes[i] {
		if p != nil {
			routes = append(routes, fmt.Sprintf("\"nats-route://%s\"", p.Address()))
		}
	}
	return fmt.Sprintf("cluster { name: testkit, listen: \"127.0.0.1:%d\", advertise: \"127.0.0.1:1\", no_advertise: true, routes: [%s] }\n",
		port, strings.Join(routes, ", "))
}

// placesReplicas creates and deletes a stream on all servers, and reports whether that has worked. A new leader answers
// before it knows of the third server.
func (c *NATSCluster) placesReplicas() bool {
	conn, err := nats.Connect(c.URL(), c.Servers[0].options.clientOptions()...)
	if err != nil {
		return false
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if _, err := js.AccountInfo(ctx); err != nil { // without a leader, requests get no answer
		return false
	}

	ctx, cancel = context.WithTimeout(context.Background(), Patience(answerTimeout))
	defer cancel()
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "PROBE", Replicas: clusterSize})
	return err == nil && js.DeleteStream(ctx, "PROBE") == nil
}

// URL returns the addresses of all servers.
func (c *NATSCluster) URL() string { return c.urls((*NATSServer).URL) }

// BridgeURL returns the addresses of all servers, with the login of the bridge's user.
func (c *NATSCluster) BridgeURL() string { return c.urls((*NATSServer).BridgeURL) }

func (c *NATSCluster) urls(of func(*NATSServer) string) string {
	var urls []string
	for _, s := range c.Servers {
		urls = append(urls, of(s))
	}
	return strings.Join(urls, ",")
}

// JetStream connects to any available server, until the test ends.
func (c *NATSCluster) JetStream(t testing.TB) jetstream.JetStream {
	t.Helper()
	options := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(50 * time.Millisecond), nats.Timeout(time.Second)}
	conn, err := nats.Connect(c.URL(), append(options, c.Servers[0].options.clientOptions()...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// Leader returns the index of the server that leads a stream. It waits until there is one.
func (c *NATSCluster) Leader(t testing.TB, js jetstream.JetStream, stream string) int {
	t.Helper()
	leader := -1
	Eventually(t, startTimeout, func() bool {
		leader = c.leader(js, stream)
		return leader >= 0
	}, "stream %s has a leader", stream)
	return leader
}

func (c *NATSCluster) leader(js jetstream.JetStream, stream string) int {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	s, err := js.Stream(ctx, stream)
	if err != nil || s.CachedInfo().Cluster == nil {
		return -1
	}
	for i := range c.Servers {
		if s.CachedInfo().Cluster.Leader == serverName(i) {
			return i
		}
	}
	return -1
}

// MakeLeader makes a server the leader of a stream.
func (c *NATSCluster) MakeLeader(t testing.TB, js jetstream.JetStream, stream string, server int) {
	t.Helper()
	request := fmt.Sprintf(`{"placement":{"preferred":%q}}`, serverName(server))
	Eventually(t, startTimeout, func() bool {
		switch c.leader(js, stream) {
		case server:
			return true
		case -1:
		default:
			_, _ = js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+stream, []byte(request), 2*time.Second)
		}
		return false
	}, "%s leads stream %s", serverName(server), stream)
}

// Isolate cuts a server off from the others, while its clients stay connected. Data in transit is lost without an error.
func (c *NATSCluster) Isolate(server int) { c.eachRoute(server, (*Proxy).Swallow) }

// Rejoin ends Isolate. It resets the routes that were cut, as a server does once it has noticed.
func (c *NATSCluster) Rejoin(server int) { c.eachRoute(server, (*Proxy).Cut) }

func (c *NATSCluster) eachRoute(server int, do func(*Proxy)) {
	for other := range c.Servers {
		if other != server {
			do(c.routes[server][other])
			do(c.routes[other][server])
		}
	}
}

// InSync waits until all replicas of a stream are online and current.
func (c *NATSCluster) InSync(t testing.TB, js jetstream.JetStream, stream string, timeout time.Duration) {
	t.Helper()
	Eventually(t, timeout, func() bool { return inSync(js, stream) }, "all replicas of stream %s are current", stream)
}

func inSync(js jetstream.JetStream, stream string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	s, err := js.Stream(ctx, stream)
	if err != nil || s.CachedInfo().Cluster == nil || len(s.CachedInfo().Cluster.Replicas) != clusterSize-1 {
		return false
	}
	for _, r := range s.CachedInfo().Cluster.Replicas {
		if r.Offline || !r.Current {
			return false
		}
	}
	return true
}
