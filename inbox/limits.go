package inbox

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

// createConsumer creates an ephemeral consumer without acknowledgements. At max_consumers it deletes those of this inbox from which
// nobody pulls, as killed instances leave them. An instance that was only busy creates another one.
func (c *Consumer) createConsumer(ctx context.Context, stream jetstream.Stream, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	cfg.Description = pinned.InboxReader + c.cfg.Name
	cfg.InactiveThreshold = inactiveThreshold(stream)
	consumer, err := natstier.CreateReader(ctx, c.js, c.cfg.Stream, cfg)
	if errors.Is(err, jetstream.ErrMaximumConsumersLimit) && deleteAbandoned(ctx, stream, cfg.Description) {
		return natstier.CreateReader(ctx, c.js, c.cfg.Stream, cfg)
	}
	return consumer, err
}

// deleteAbandoned deletes the ephemeral JetStream consumers with this description that have no open pull and are not new. It reports
// whether it has deleted any. Errors are ignored, because the user may lack the permission to list them.
func deleteAbandoned(ctx context.Context, stream jetstream.Stream, description string) (deleted bool) {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout/2)
	defer cancel()
	for info := range stream.ListConsumers(ctx).Info() {
		started := info.TimeStamp.Sub(info.Created) > natsTimeout // a new one has had no pull yet
		own := info.Config.Description == description && info.Config.Durable == ""
		abandoned := info.NumWaiting == 0 && started
		if !own || !abandoned {
			continue
		}
		if err := stream.DeleteConsumer(ctx, info.Name); err == nil {
			deleted = true
		}
	}
	return deleted
}

// behindLeaf reports whether the connected server runs no JetStream, or one of another domain. A leaf node closes its link if an
// answer exceeds max_payload, as a large message in base64 does.
func behindLeaf(js jetstream.JetStream) bool {
	enabled, _ := js.Conn().ConnectedServerJetStream()
	domain := js.Options().Domain
	return !enabled || (domain != "" && domain != js.Conn().ConnectedDomain())
}

// first returns the metadata of the first message that a consumer with cfg gets, or jetstream.ErrMsgNotFound.
func (c *Consumer) first(ctx context.Context, stream jetstream.Stream, cfg jetstream.ConsumerConfig) (meta *nats.MsgMetadata, err error) {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	cfg.HeadersOnly = true
	consumer, err := c.createConsumer(ctx, stream, cfg)
	if err != nil {
		return nil, err
	}
	defer deleteReader(ctx, stream, consumer)
	if consumer.CachedInfo().NumPending == 0 {
		return nil, jetstream.ErrMsgNotFound
	}
	from, err := subscribe(c.js)
	if err != nil {
		return nil, err
	}
	defer from.close()
	for meta == nil && err == nil {
		_, err = from.pull(ctx, consumer.CachedInfo(), true, natsTimeout, func(m *nats.Msg) (err error) {
			meta, err = m.Metadata()
			return err
		})
	}
	return meta, err
}

// consumedAt is storedAt through a consumer.
func (c *Consumer) consumedAt(ctx context.Context, stream jetstream.Stream, seq uint64) (int64, error) {
	meta, err := c.first(ctx, stream, jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: max(seq, 1)})
	if err != nil {
		return 0, err
	}
	if meta.Sequence.Stream != seq {
		return 0, jetstream.ErrMsgNotFound
	}
	return meta.Timestamp.UnixNano(), nil
}
