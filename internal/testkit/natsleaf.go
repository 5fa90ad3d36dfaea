package testkit

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// StartNATSLeaf starts a hub with the JetStream domain HostedDomain, and a leaf node without JetStream. Unlike StartHostedNATS, it sets no
// limits. With an operator, both are in operator mode, and each needs its own Push. The options apply to the leaf node.
func StartNATSLeaf(t testing.TB, operator *NATSOperator, options ...NATSOption) *HostedNATS {
	t.Helper()
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}

	hub := []NATSOption{
		natsName("hub"), NATSDomain(HostedDomain),
		NATSConf(fmt.Sprintf(`leafnodes { listen: "127.0.0.1:%d" }`, port)),
	}
	leaf := []NATSOption{natsName("leaf"), NATSWithoutJetStream()}
	remote := fmt.Sprintf(`url: "nats://127.0.0.1:%d"`, port)
	if operator != nil {
		trust := NATSTrusts(t, operator)
		hub, leaf = append(hub, trust), append(leaf, trust)
		_, account := operator.token(t, "accounts", OperatorAccount, OperatorAccount+".jwt")
		remote += fmt.Sprintf(", account: %s, credentials: %q", account, operator.OwnCredsFile())
	}
	leaf = append(leaf, NATSConf("leafnodes { reconnect: 1, remotes: [ { "+remote+" } ] }"))

	h := &HostedNATS{Hub: NATS(t, hub...), Leaf: NATS(t, append(leaf, options...)...)}
	h.JetStream(t).Conn().Close()
	return h
}
