package publish

import (
	"net"
	"net/url"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// Visit connects to one server of a cluster, with the login of nc. The connection does not reconnect.
func Visit(nc *nats.Conn, address string, timeout time.Duration) (*nats.Conn, error) {
	first, err := url.Parse(nc.ConnectedUrl())
	if err != nil {
		return nil, err
	}
	peer, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	if peer.Host == "" { // the client would take its default address
		return nil, nats.ErrDisconnected
	}
	peer.User = first.User

	o := nc.Opts
	options := nats.Options{
		Url: peer.String(), Name: o.Name, Timeout: timeout, ProxyPath: o.ProxyPath,
		User: o.User, Password: o.Password, UserInfo: o.UserInfo, Token: o.Token, TokenHandler: o.TokenHandler,
		UserJWT: o.UserJWT, Nkey: o.Nkey, SignatureCB: o.SignatureCB,
		Secure: o.Secure, TLSConfig: o.TLSConfig.Clone(), TLSCertCB: o.TLSCertCB, RootCAsCB: o.RootCAsCB, TLSHandshakeFirst: o.TLSHandshakeFirst,
		IgnoreDiscoveredServers: true,
	}

	byIP := net.ParseIP(peer.Hostname()) != nil
	if byIP && options.TLSConfig != nil && options.TLSConfig.ServerName == "" { // servers announce addresses that their certificates do not have
		options.TLSConfig.ServerName = first.Hostname()
	}
	return options.Connect()
}

// VisitAll connects to each address that nc knows. It returns the ids of the servers that run JetStream in the cluster of nc.
func VisitAll(nc *nats.Conn) map[string]bool {
	const timeout = 2 * time.Second
	var mu sync.Mutex
	var visits sync.WaitGroup
	seen := map[string]bool{}

	for _, address := range nc.Servers() {
		visits.Go(func() {
			other, err := Visit(nc, address, timeout)
			if err != nil {
				return
			}
			defer other.Close()

			runs, _ := other.ConnectedServerJetStream()
			if runs && other.ConnectedClusterName() == nc.ConnectedClusterName() {
				mu.Lock()
				defer mu.Unlock()
				seen[other.ConnectedServerId()] = true
			}
		})
	}

	visits.Wait()
	return seen
}
