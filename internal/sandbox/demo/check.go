package demo

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// compare compares both outbox tables with the whole stream. Each feature and order belongs to a single writer. So the
// insert order is the commit order of each aggregate.
func compare(ctx context.Context, e *environment, polls bool) (*Summary, error) {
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

	var l audit.Ledger
	for _, table := range []audit.Table{audit.Outbox(source), audit.FeatureOutbox(source)} {
		if err := l.Committed(ctx, conn, table); err != nil {
			return nil, fmt.Errorf("compare outbox and stream: %w", err)
		}
	}
	if err := l.Stored(ctx, js, stream); err != nil {
		return nil, fmt.Errorf("compare outbox and stream: %w", err)
	}
	entries, err := listParked(ctx, e)
	if err != nil {
		return nil, fmt.Errorf("compare outbox and stream: %w", err)
	}
	parked, discarded := excuse(&l, entries, polls)

	r := l.Report()
	return &Summary{
		Committed: r.Committed, Published: r.Stored, Parked: parked, Discarded: discarded, Missing: r.Missing, Unexpected: r.Extra,
		Duplicates: r.Duplicate, OutOfOrder: r.OutOfOrder, Misplaced: r.Misplaced, Examples: r.Examples,
	}, nil
}

func listParked(ctx context.Context, e *environment) ([]*parking.Row, error) {
	conn, err := publish.Connect(ctx, publish.Config{Name: "tidegate demo check", URL: e.natsURL}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return parking.List(ctx, conn, source)
}

// excuse counts the rows that have no message because they are parked, wait behind a parked row, or were discarded. A visitor can
// insert such rows. With polling, a waiting row has no entry.
func excuse(l *audit.Ledger, entries []*parking.Row, polls bool) (parked, discarded int) {
	var unresolved []string
	for _, row := range entries {
		id := string(event.AppendMsgID(nil, source, row.Table, []byte(row.Key), ""))
		switch {
		case row.State == parking.Discarded && l.Excuse(id):
			discarded++
		case row.State.Unresolved() && polls:
			unresolved = append(append(unresolved, id), l.Behind(id)...)
		case row.State.Unresolved():
			unresolved = append(unresolved, id)
		}
	}
	for _, id := range unresolved {
		if l.Excuse(id) {
			parked++
		}
	}
	return parked, discarded
}
