package main

import (
	"context"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/inbox"
)

func applyAll(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
	n := len(events)
	ids, aggregates, subjects, times := make([]string, n), make([]string, n), make([]string, n), make([]time.Time, n)
	for i, e := range events {
		ids[i], aggregates[i], subjects[i], times[i] = e.ID, e.AggregateID, e.Subject, e.CommittedAt
	}
	_, err := tx.Exec(ctx, insertEffect+"SELECT $1, * FROM unnest($2::text[], $3::text[], $4::text[], $5::timestamptz[])",
		os.Getpid(), ids, aggregates, subjects, times)
	return err
}
