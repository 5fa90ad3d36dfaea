package demo

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
)

// compare compares both outbox tables with the whole stream. Each feature and order belongs to a single writer. So the
// insert order is the commit order of each aggregate.
func compare(ctx context.Context, e *environment) (*Summary, error) {
	conn, err := e.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("compare outbox and stream: %w", err)
	}
	defer conn.Close(ctx)
	client, err := nats.Connect("", nats.InProcessServer(e.nats), nats.Name("tidegate demo check"))
	if err != nil {
		return nil, fmt.Errorf("compare outbox and stream: %w", err)
	}
	defer client.Close()
	js, err := jetstream.New(client)
	if err != nil {
		return nil, fmt.Errorf("compare outbox and stream: %w", err)
	}
	r, err := audit.Compare(ctx, conn, js, stream, audit.Outbox(source), audit.FeatureOutbox(source))
	if err != nil {
		return nil, fmt.Errorf("compare outbox and stream: %w", err)
	}
	return &Summary{
		Committed: r.Committed, Published: r.Stored, Missing: r.Missing, Unexpected: r.Extra, Duplicates: r.Duplicate,
		OutOfOrder: r.OutOfOrder, Misplaced: r.Misplaced, Examples: r.Examples,
	}, nil
}
