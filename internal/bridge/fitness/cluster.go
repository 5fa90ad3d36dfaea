package fitness

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/publish"
)

const visitTimeout = 2 * time.Second

// rollCallSubject asks every server for its statistics of the client's own account. It needs no system account, but a user with the least
// permissions may not publish to it.
const rollCallSubject = "$SYS.REQ.ACCOUNT.PING.STATZ"

// rollCallTimeout ends the wait for answers. Nothing says how many there will be.
const rollCallTimeout = 2 * time.Second

// JetStreamServers returns how many servers of the client's cluster were seen to run JetStream. That is a lower bound: a server may be down
// or hidden, and the count may stop at natstier.SafeReplicas. Behind a leaf node it is 0, because the streams are elsewhere.
// mayPublish says whether the user may try a subject, because the server logs each denial as an error.
func JetStreamServers(ctx context.Context, conn *publish.Conn, mayPublish func(subject string) bool) int {
	if conn.BehindLeaf() {
		return 0
	}
	if conn.StandsAlone() {
		return 1
	}

	// Visits come first, because they need no permission.
	seen := publish.VisitAll(conn.NATS())
	if len(seen) < natstier.SafeReplicas && mayPublish(rollCallSubject) {
		rollCall(ctx, conn.NATS(), seen)
	}
	return len(seen)
}

// MostServers returns an upper bound for the number of servers that can hold a stream, or 0 if none is known.
func MostServers(conn *publish.Conn) int {
	switch nc := conn.JetStream().Conn(); {
	case conn.BehindLeaf():
	case conn.StandsAlone():
		return 1
	case len(nc.DiscoveredServers()) > 0:
		return len(nc.Servers())
	}
	return 0
}

// rollCall adds to seen the servers that answer a request to all. That finds those whose addresses are not announced, as with no_advertise.
func rollCall(ctx context.Context, nc *nats.Conn, seen map[string]bool) {
	ctx, cancel := context.WithTimeout(ctx, rollCallTimeout)
	defer cancel()

	// A connection of its own keeps a denial from counting as a permission that nc lacks.
	own, err := publish.Visit(nc, nc.ConnectedUrl(), visitTimeout)
	if err != nil {
		return
	}
	defer own.Close()
	own.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) { cancel() })

	answers, err := own.SubscribeSync(nc.NewInbox())
	if err != nil {
		return
	}
	if err := own.PublishRequest(rollCallSubject, answers.Subject, []byte(`{"include_unused":true}`)); err != nil {
		return
	}

	for len(seen) < natstier.SafeReplicas {
		msg, err := answers.NextMsgWithContext(ctx)
		if err != nil {
			return
		}

		var answer struct {
			Server struct {
				ID        string `json:"id"`
				Cluster   string `json:"cluster"`
				JetStream bool   `json:"jetstream"`
			} `json:"server"`
		}
		if json.Unmarshal(msg.Data, &answer) != nil {
			continue
		}
		if server := answer.Server; server.JetStream && server.Cluster == nc.ConnectedClusterName() {
			seen[server.ID] = true
		}
	}
}
