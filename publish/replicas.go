package publish

import (
	"context"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
)

// createReplicated calls create with a number of replicas. If replicas is 0, that is the best number that the account allows, or 1 if NATS has
// no room for it. The server decides about the room, because a client cannot count hidden servers, or those behind a leaf node.
func (c *Conn) createReplicated(ctx context.Context, stream string, replicas int, create func(replicas int) error) error {
	if replicas > 0 {
		return create(replicas)
	}
	if c.StandsAlone() && !c.BehindLeaf() {
		return create(1)
	}

	account, err := c.js.AccountInfo(ctx)
	if err != nil {
		return fmt.Errorf("read limits of the account: %w", err)
	}
	best := max(natstier.Choose(account, false), 1)
	refusal := create(best)
	if best == 1 || !natstier.Allows(account, 1) || !mayTakeOneReplica(refusal) {
		return refusal
	}

	if err := create(1); err != nil {
		return err
	}
	if !hasCode(refusal, codeReplicasNeedCluster) { // which comes from a single server behind a leaf node
		c.log.Warn("NATS has no room for more replicas: created with one", "stream", stream, "wanted", best, "error", refusal, "hint", "run tidegate doctor")
	}
	return nil
}

// mayTakeOneReplica reports whether a stream was refused for lack of servers, or of room in the account or its tier. A request without an answer
// shows neither, and may have created the stream.
func mayTakeOneReplica(err error) bool {
	codes := []jetstream.ErrorCode{codeReplicasNeedCluster, codeNoPeers, codeNoStorage, codeMaxStreams, codeMaxBytesTooHigh}
	return slices.ContainsFunc(codes, func(code jetstream.ErrorCode) bool { return hasCode(err, code) })
}
