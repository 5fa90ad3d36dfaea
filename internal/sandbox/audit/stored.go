package audit

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
)

// Stored compares every message that the stream holds now, in order. It reads headers only.
func (l *Ledger) Stored(ctx context.Context, js jetstream.JetStream, stream string) error {
	err := readStream(ctx, js, stream, l.Store)
	if err != nil {
		return fmt.Errorf("read stream %s: %w", stream, err)
	}
	return nil
}

// Messages returns the messages that the stream holds now, in order, without bodies.
func Messages(ctx context.Context, js jetstream.JetStream, stream string) ([]Message, error) {
	var all []Message
	err := readStream(ctx, js, stream, func(m Message) { all = append(all, m) })
	if err != nil {
		return nil, fmt.Errorf("read stream %s: %w", stream, err)
	}
	return all, nil
}

// readStream calls each for the messages of a stream, in order, up to the one that is the last when it begins.
func readStream(ctx context.Context, js jetstream.JetStream, name string, each func(Message)) error {
	stream, err := js.Stream(ctx, name)
	if err != nil {
		return err
	}
	state := stream.CachedInfo().State
	if state.Msgs == 0 {
		return nil
	}

	threshold := stream.CachedInfo().Config.ConsumerLimits.InactiveThreshold
	consumer, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{HeadersOnly: true, InactiveThreshold: threshold})
	var options []jetstream.PullMessagesOpt
	if natstier.IsMissing(err) { // an ordered consumer always has one replica
		// A cluster can lose the first request to a new consumer. An ordered one repeats it by itself.
		options = append(options, jetstream.PullHeartbeat(time.Second), jetstream.WithMessagesErrOnMissingHeartbeat(false))
		consumer, err = natstier.CreateReader(ctx, js, name, jetstream.ConsumerConfig{HeadersOnly: true, InactiveThreshold: threshold})
	}
	if err != nil {
		return err
	}
	defer func() {
		if info := consumer.CachedInfo(); info != nil {
			_ = stream.DeleteConsumer(ctx, info.Name) // otherwise it expires
		}
	}()

	const batch = 500
	size := min(batch, cmp.Or(consumer.CachedInfo().Config.MaxRequestBatch, batch))
	messages, err := consumer.Messages(append(options, jetstream.PullMaxMessages(size))...)
	if err != nil {
		return err
	}
	defer messages.Stop()

	for {
		stored, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return err
		}
		message, pending, err := read(stored)
		if err != nil {
			return err
		}
		if message.Sequence <= state.LastSeq {
			each(message)
		}
		// The last message may have been removed in the meantime. Then nothing is pending.
		if message.Sequence >= state.LastSeq || pending == 0 {
			return nil
		}
	}
}

func read(stored jetstream.Msg) (m Message, pending uint64, err error) {
	meta, err := stored.Metadata()
	if err != nil {
		return m, 0, err
	}
	return Read(meta.Sequence.Stream, stored.Subject(), stored.Headers()), meta.NumPending, nil
}

// Read extracts from a stored message what is compared.
func Read(sequence uint64, subject string, headers nats.Header) Message {
	m := Message{Sequence: sequence, Subject: subject, ID: headers.Get(event.HeaderMsgID), Position: headers.Get(event.HeaderPosition), Late: headers.Get(event.HeaderLate)}
	m.AggregateType = decoded(headers.Get(event.HeaderAggregateType))
	m.AggregateID = decoded(headers.Get(event.HeaderAggregateID))
	for name := range headers {
		m.Marked = m.Marked || strings.HasPrefix(name, "Tidegate-")
	}
	return m
}

// decoded returns the decoded value of a header, or its text if the encoding is invalid. Such text equals no row's aggregate.
func decoded(text string) string {
	value, ok := event.DecodeHeaderValue(text)
	if !ok {
		return text
	}
	return value
}

// Compare compares outboxes with their stream, to which nothing else may publish.
func Compare(ctx context.Context, conn *pgx.Conn, js jetstream.JetStream, stream string, tables ...Table) (*Report, error) {
	var ledger Ledger
	for _, table := range tables {
		if err := ledger.Committed(ctx, conn, table); err != nil {
			return nil, err
		}
	}
	if err := ledger.Stored(ctx, js, stream); err != nil {
		return nil, err
	}
	report := ledger.Report()
	return &report, nil
}
