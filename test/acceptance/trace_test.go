package acceptance_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.opentelemetry.io/otel/trace"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/outbox"
)

func TestOneTraceFromProducerToHandler(t *testing.T) {
	t.Parallel()
	s := featureSystem(t)
	s.config = strings.Replace(s.config, "outboxes:", "outboxes:\n"+`  - {table: public.outbox, subject: "geo.orders.{event_type}"}`, 1)
	testkit.Exec(t, s.url, inbox.Schema)
	s.grant(t, nil)
	p := s.start(t)
	pool := must(pgxpool.New(t.Context(), s.url))
	defer pool.Close()

	span := trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled, Remote: true,
		TraceState: must(trace.ParseTraceState("a=50%25 b,c@d=e:f")),
	})
	cases := map[string]struct {
		headers map[string]string
		want    trace.SpanContext
	}{
		"plain":     {nil, span},
		"retried":   {nil, span},
		"own state": {map[string]string{"TraceState": "x=y"}, span.WithTraceState(must(trace.ParseTraceState("x=y")))},
		"own parent": {
			map[string]string{"traceparent": "00-" + span.TraceID().String() + "-0300000000000000-01"},
			span.WithSpanID(trace.SpanID{3}).WithTraceState(trace.TraceState{}),
		},
		"invalid": {map[string]string{"traceparent": "00-1-2-01"}, trace.SpanContext{}},
	}
	for name, c := range cases {
		if err := pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error {
			return outbox.Write(trace.ContextWithSpanContext(t.Context(), span), tx,
				outbox.Event{AggregateType: "order", AggregateID: name, Type: "placed", Headers: c.headers})
		}); err != nil {
			t.Fatal(err)
		}
	}
	s.awaitMessages(t, 5)
	stop(t, p)

	for _, kind := range []string{"single", "batch"} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		seen, failed := map[string]bool{}, kind == "batch"
		handle := func(ctx context.Context, _ pgx.Tx, e *inbox.Event) error {
			if got, want := trace.SpanContextFromContext(ctx), cases[e.AggregateID].want; !got.Equal(want) {
				t.Errorf("%s, %s: got %v, want %v", kind, e.AggregateID, got, want)
			}
			if e.AggregateID == "retried" && !failed {
				failed = true
				return pgx.ErrNoRows
			}
			if seen[e.ID] = true; len(seen) == len(cases) {
				cancel()
			}
			return nil
		}
		store := inbox.Pgx(pool, handle)
		if kind == "batch" {
			store = inbox.PgxBatch(pool, func(ctx context.Context, tx pgx.Tx, events []*inbox.Event) error {
				for _, e := range events {
					handle(e.Context(ctx), tx, e)
				}
				return nil
			})
		}
		err := must(inbox.New(s.js, store, inbox.Config{Name: kind, Stream: "GEO", Workers: 1})).Run(ctx)
		if cancel(); err != nil || len(seen) != len(cases) {
			t.Errorf("%s: handled %v: %v", kind, seen, err)
		}
	}
}
