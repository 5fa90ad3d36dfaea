package fitness

import (
	"context"
	"errors"
	"net"
	"net/url"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/publish"
)

// SafeReplicas is the number of replicas with which a stream outlasts the loss of one server.
const SafeReplicas = 3

const visitTimeout = 2 * time.Second

// CanReplicate reports whether a stream does not exist yet, and is known to fit with SafeReplicas. It changes nothing.
func CanReplicate(ctx context.Context, conn *publish.Conn, stream config.Stream) bool {
	if JetStreamServers(conn) < SafeReplicas {
		return false
	}
	if _, err := conn.JetStream().Stream(ctx, stream.Name); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return false
	}
	info, err := conn.JetStream().AccountInfo(ctx)
	if err != nil {
		return false
	}
	exceeded, _ := (&Account{Info: info}).Reserve(SafeReplicas, stream.MaxBytes)
	return exceeded == NoLimit
}

// JetStreamServers returns how many servers of the client's cluster were seen to run JetStream. That is a lower bound: a server may be down,
// or hidden behind a load balancer. Behind a leaf node it is 0, because the streams are elsewhere.
func JetStreamServers(conn *publish.Conn) int {
	if conn.BehindLeaf() {
		return 0
	}
	if conn.StandsAlone() {
		return 1
	}
	nc := conn.NATS()
	var mu sync.Mutex
	var visits sync.WaitGroup
	seen := map[string]bool{}
	for _, address := range nc.Servers() {
		visits.Go(func() {
			if id := jetStreamPeer(nc, address); id != "" {
				mu.Lock()
				defer mu.Unlock()
				seen[id] = true
			}
		})
	}
	visits.Wait()
	return len(seen)
}

// jetStreamPeer connects to a server as nc has. It returns the server's id if that runs JetStream in the same cluster, or else "".
func jetStreamPeer(nc *nats.Conn, address string) string {
	first, err := url.Parse(nc.ConnectedUrl())
	peer, peerErr := url.Parse(address)
	if err != nil || peerErr != nil {
		return ""
	}
	peer.User = first.User
	o := nc.Opts
	visit := nats.Options{
		Url: peer.String(), Name: o.Name, Timeout: visitTimeout, ProxyPath: o.ProxyPath,
		User: o.User, Password: o.Password, UserInfo: o.UserInfo, Token: o.Token, TokenHandler: o.TokenHandler,
		UserJWT: o.UserJWT, Nkey: o.Nkey, SignatureCB: o.SignatureCB,
		Secure: o.Secure, TLSConfig: o.TLSConfig.Clone(), TLSCertCB: o.TLSCertCB, RootCAsCB: o.RootCAsCB, TLSHandshakeFirst: o.TLSHandshakeFirst,
		IgnoreDiscoveredServers: true,
	}
	byIP := net.ParseIP(peer.Hostname()) != nil
	if byIP && visit.TLSConfig != nil && visit.TLSConfig.ServerName == "" { // servers announce addresses that their certificates do not have
		visit.TLSConfig.ServerName = first.Hostname()
	}
	other, err := visit.Connect()
	if err != nil {
		return ""
	}
	defer other.Close()
	if runs, _ := other.ConnectedServerJetStream(); !runs || other.ConnectedClusterName() != nc.ConnectedClusterName() {
		return ""
	}
	return other.ConnectedServerId()
}
