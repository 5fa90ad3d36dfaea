package publish

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
)

// sizing chooses max_bytes where the account requires it and none is configured.
type sizing struct {
	// key is the configuration key that sets the size.
	key  string
	most int64
	// share limits the size to 1/share of the account's free storage.
	share int64
}

func sizingOf(stream string) sizing {
	switch stream {
	case "KV_" + Bucket:
		return sizing{"nats.checkpoints_max_bytes", 4 << 20, 16}
	case ParkedStream:
		return sizing{"park.max_bytes", 256 << 20, 8}
	}
	return sizing{"streams[].max_bytes", 1 << 30, 4}
}

// creator creates a stream or a bucket. at may be nil.
type creator func(replicas int, at *jetstream.Placement, size int64) error

// createFitting calls create with a number of replicas and a size. It chooses each that is 0: see createReplicated and createSized.
func (c *Conn) createFitting(ctx context.Context, s natstier.Store, create creator) error {
	return c.createReplicated(ctx, s, func(replicas int, at *jetstream.Placement) error {
		s.Replicas = replicas
		return c.createSized(ctx, s, func(size int64) error { return create(replicas, at, size) })
	})
}

// createSized calls create with the size of s. If the account refuses a stream without a size, it calls it again with one that leaves room for
// the planned streams.
func (c *Conn) createSized(ctx context.Context, s natstier.Store, create func(size int64) error) error {
	if err := create(s.Size); !hasCode(err, codeMaxBytesRequired) {
		return c.explainTier(ctx, s.Name, s.Replicas, err)
	}
	p, err := c.plan(ctx, s)
	if err != nil {
		return err
	}
	_, tier := p.account.Tier(s.Replicas)
	by := sizingOf(s.Name)
	size := by.most
	if tier.Limits.MaxStore > 0 {
		const least = 64 << 10
		size = min(size, max(least, p.account.Left(s.Replicas)/by.share))
	}
	if limit := tier.Limits.StoreMaxStreamBytes; limit > 0 {
		size = min(size, limit)
	}
	c.log.Warn("the NATS account requires a size and none is configured: choosing one", "stream", s.Name, "max_bytes", size, "key", by.key)
	return create(size)
}

// explainTier returns a *StreamError with the number of replicas that works, if a stream was refused for lack of a tier. Otherwise it returns
// err. A tier without disk storage counts as none.
func (c *Conn) explainTier(ctx context.Context, stream string, replicas int, err error) error {
	if !natstier.IsMissing(err) && !hasCode(err, codeNoStorage) {
		return err
	}
	account, unread := c.js.AccountInfo(ctx)
	if unread != nil || natstier.Allows(account, replicas) {
		return err
	}
	return &StreamError{Stream: stream, Reason: natstier.Lacks(replicas), Fix: natstier.Advice(account, c.isOnlyServer()), Err: err}
}

// createBucket creates a KV bucket unless it exists, with at least the replicas of Config.Streams. A full bucket refuses writes.
func (c *Conn) createBucket(ctx context.Context, bucket jetstream.KeyValueConfig) error {
	for _, name := range c.streams {
		info, err := c.streamInfo(ctx, name)
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		if err == nil && info.config.Replicas > 1 { // beside a single replica, 0 still leaves the choice
			bucket.Replicas = max(bucket.Replicas, info.config.Replicas)
		}
	}
	wanted := natstier.Store{Name: "KV_" + bucket.Bucket, Replicas: bucket.Replicas, Size: bucket.MaxBytes}
	err := c.createFitting(ctx, wanted, func(replicas int, at *jetstream.Placement, size int64) error {
		bucket.Replicas, bucket.Placement = replicas, at
		bucket.MaxBytes = size
		_, err := c.js.CreateKeyValue(ctx, bucket)
		return err
	})
	if errors.Is(err, jetstream.ErrBucketExists) {
		return nil
	}
	return err
}

// hasCode reports whether JetStream has refused a request with an error code.
func hasCode(err error, code jetstream.ErrorCode) bool {
	var refusal *jetstream.APIError
	return errors.As(err, &refusal) && refusal.ErrorCode == code
}
