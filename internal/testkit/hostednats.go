package testkit

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// The JetStream domain of HostedNATS, and limits of its account.
const (
	HostedDomain          = "hub"
	HostedMaxConsumers    = 4 // of each stream
	HostedMaxRequestBatch = 100
	HostedMaxStreamBytes  = 1 << 30
)

// HostedNATS is an account with the limits of a hosted service, behind a leaf node. Every stream needs max_bytes. Only Hub runs
// JetStream, and clients use Leaf.URL() with HostedDomain. Both servers may be killed and started again.
type HostedNATS struct{ Hub, Leaf *NATSServer }

// StartHostedNATS starts both servers, and waits until they are linked. The options apply to the leaf node.
func StartHostedNATS(t testing.TB, options ...NATSOption) *HostedNATS {
	t.Helper()
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	h := &HostedNATS{}
	h.Hub = NATS(t, func(o *natsOptions) {
		o.name, o.jetStream = "hub", fmt.Sprintf(", domain: %s, limits { max_request_batch: %d }", HostedDomain, HostedMaxRequestBatch)
	}, NATSConf(fmt.Sprintf(`leafnodes { listen: "127.0.0.1:%d" }
no_auth_user: tenant
accounts { TENANT {
  users: [ { user: tenant, password: tenant } ]
  jetstream { max_file: 4GB, max_mem: 0, max_streams: 10, max_consumers: %d, max_bytes_required: true, disk_max_stream_bytes: %d }
} }`, port, HostedMaxConsumers, HostedMaxStreamBytes)))
	h.Leaf = NATS(t, append([]NATSOption{
		func(o *natsOptions) { o.name, o.jetStream = "leaf", ", enabled: false" },
		NATSConf(fmt.Sprintf(`leafnodes { reconnect: 1, remotes: [ { url: "nats://tenant:tenant@127.0.0.1:%d" } ] }`, port)),
	}, options...)...)
	h.JetStream(t).Conn().Close()
	return h
}

// JetStream connects to the leaf node, and waits until the hub's JetStream answers.
func (h *HostedNATS) JetStream(t testing.TB) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.NewWithDomain(h.Leaf.Connect(t), HostedDomain)
	if err != nil {
		t.Fatal(err)
	}
	Eventually(t, startTimeout, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.AccountInfo(ctx)
		return err == nil
	}, "the leaf node reaches the hub's JetStream")
	return js
}
