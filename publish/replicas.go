package publish

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
)

// plan holds the replicas of the streams and buckets that are yet to be created, and the account with their sizes reserved.
type plan struct {
	account  *natstier.Account
	replicas map[string]int
}

// plan chooses the replicas for a new stream or bucket together with those of Config.Planned.
func (c *Conn) plan(ctx context.Context, wanted natstier.Store) (*plan, error) {
	info, err := c.js.AccountInfo(ctx)
	if err != nil {
		return nil, fmt.Errorf("read limits of the account: %w", err)
	}
	var stores []natstier.Store
	for _, s := range c.planned {
		if s.Name == wanted.Name {
			stores = append(stores, wanted)
			continue
		}
		store := natstier.Store{Name: s.Name, Replicas: s.Replicas, Size: s.MaxBytes}
		switch found, err := c.streamInfo(ctx, s.Name); {
		case err == nil:
			store.Existing = &found.config
			if !s.Create { // its replicas are not the bridge's choice
				store.Replicas = found.config.Replicas
			}
		case !errors.Is(err, jetstream.ErrStreamNotFound):
			return nil, err
		case !s.Create:
			continue
		}
		stores = append(stores, store)
	}
	if !slices.Contains(stores, wanted) {
		stores = append(stores, wanted)
	}

	servers := 0
	if c.isOnlyServer() {
		servers = 1
	}
	p := &plan{natstier.NewAccount(info, stores), natstier.Plan(info, stores, servers)}
	for _, s := range stores {
		if s.Existing == nil {
			p.account.Reserve(p.replicas[s.Name], s.Size)
		}
	}
	return p, nil
}

// isOnlyServer reports whether JetStream runs on the connected server alone.
func (c *Conn) isOnlyServer() bool { return c.StandsAlone() && !c.BehindLeaf() }

// createReplicated calls create with a number of replicas. If none is configured, that is the number of the plan, or 1 if the cluster that would
// hold one replica cannot hold more. The server decides that, because a client sees neither hidden servers nor the room of any.
func (c *Conn) createReplicated(ctx context.Context, s natstier.Store, create func(replicas int, at *jetstream.Placement) error) error {
	if s.Replicas > 0 {
		return create(s.Replicas, nil)
	}
	if c.isOnlyServer() {
		return create(1, nil)
	}

	p, err := c.plan(ctx, s)
	if err != nil {
		return err
	}
	replicas, info := p.replicas[s.Name], p.account.Info
	best := natstier.Choose(info, false)
	if best <= 1 || !natstier.Allows(info, 1) { // the account leaves no choice
		return create(replicas, nil)
	}

	why := errAccountTooSmall
	if replicas > 1 {
		why = create(replicas, c.placement(replicas))
		if !mayTakeOneReplica(why) {
			return why
		}
	}
	if err := create(1, nil); err != nil {
		return err
	}
	if !hasCode(why, codeReplicasNeedCluster) { // which comes from a single server behind a leaf node
		c.log.Warn("NATS has no room for more replicas: created with one", "stream", s.Name, "wanted", best, "error", why, "hint", "run tidegate doctor")
	}
	return nil
}

var errAccountTooSmall = errors.New("the account's limits do not allow them for all streams and buckets")

// placement keeps replicas in the connected cluster. Without one, a supercluster takes any other cluster if this one is too small. It is nil if
// enough servers are seen, because it stays in the stream's configuration and in its backups. Behind a leaf node the cluster is not known.
func (c *Conn) placement(replicas int) *jetstream.Placement {
	if c.BehindLeaf() || len(VisitAll(c.nc)) >= replicas {
		return nil
	}
	return &jetstream.Placement{Cluster: c.nc.ConnectedClusterName()}
}

// mayTakeOneReplica reports whether a stream was refused for lack of servers, or of storage. A request without an answer shows neither, and may
// have created the stream.
func mayTakeOneReplica(err error) bool {
	return hasCode(err, codeReplicasNeedCluster) || hasCode(err, codeNoPeers) || hasCode(err, codeNoStorage)
}
