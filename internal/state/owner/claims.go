package owner

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// LastClaim returns the server that a bridge has last named, in the checkpoint or else in the record of polling, and when NATS has
// stored that. Both may be zero. A checkpoint without a slot, as a refused start leaves it, yields to a later record of polling.
func LastClaim(ctx context.Context, conn *publish.Conn, source string) (server Server, at time.Time, err error) {
	checkpoint, err := lastCheckpointEntry(ctx, conn, source)
	if err != nil {
		return server, at, err
	}
	if checkpoint != nil && len(checkpoint.Data) > 0 {
		var stored struct {
			Server   Server
			Identity publish.Identity
		}
		err = json.Unmarshal(checkpoint.Data, &stored)
		server, at = stored.Server, checkpoint.At
		if err != nil || stored.Identity.Slot != "" {
			return server, at, err
		}
	}
	polled, err := conn.Next(ctx, parking.OwnerKey(source), 0)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return server, at, nil
	}
	if !kvrecord.Exists(polled) || polled.At.Before(at) {
		return server, at, err
	}
	c, _, err := claimRecord(source).Decode(polled)
	return c.Server, polled.At, err
}

// lastCheckpointEntry returns the newest revision of a checkpoint, or nil. The search is bounded, because a running bridge adds revisions.
func lastCheckpointEntry(ctx context.Context, conn *publish.Conn, source string) (last *publish.Message, err error) {
	for range jetstream.KeyValueMaxHistory {
		next, err := NextCheckpointEntry(ctx, conn, "$KV."+publish.Bucket+"."+source, revisionOf(last))
		if next == nil {
			return last, err
		}
		last = next
	}
	return last, nil
}

// CheckpointRevision returns the revision of a source's checkpoint, also of a deleted one. It is 0 if the bucket has no entry for it.
func CheckpointRevision(ctx context.Context, conn *publish.Conn, source string) (uint64, error) {
	last, err := lastCheckpointEntry(ctx, conn, source)
	return revisionOf(last), err
}

// NextCheckpointEntry returns the first entry of the checkpoints' bucket after a revision whose subject matches a pattern, or nil.
// The entry of a deleted checkpoint has no data.
func NextCheckpointEntry(ctx context.Context, conn *publish.Conn, pattern string, after uint64) (*publish.Message, error) {
	m, err := conn.NextMessage(ctx, "KV_"+publish.Bucket, pattern, after)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	return m, err
}

// PolledFrom returns the server from which a source was last polled, zero if none is recorded, and whether a bridge may still do so.
func PolledFrom(ctx context.Context, conn *publish.Conn, source string) (server Server, running bool, err error) {
	c, _, err := claimRecord(source).Read(ctx, conn)
	return c.Server, !c.Stopped && time.Since(c.At) < pollLease, err
}

// ReadCheckpoint is Conn.ReadCheckpoint, but answers at once if the bucket does not exist.
func ReadCheckpoint(ctx context.Context, conn *publish.Conn, source string) (*publish.Checkpoint, error) {
	if _, err := conn.JetStream().Stream(ctx, "KV_"+publish.Bucket); errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	return conn.ReadCheckpoint(ctx, source)
}

// claimRecord describes the claim of a polling source.
func claimRecord(source string) kvrecord.Record[claim] {
	key := parking.OwnerKey(source)
	return kvrecord.Record[claim]{
		Key: key, Holds: "the record of the server from which source " + source + " is polled",
		Step: "make sure that no other environment polls the source, and run: " + kvrecord.DeleteCommand(key),
	}
}
