package outbox_test

import (
	"slices"
	"testing"

	"go.opentelemetry.io/otel/trace"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/outbox"
)

func TestABinaryOutboxStoresEachPayloadWithItsOwnHeaders(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox (seq serial, id uuid, aggregate_type text, aggregate_id text, event_type text, aggregate_version bigint,
		payload bytea, headers jsonb, traceparent text)`)
	state, err := trace.ParseTraceState("s=1")
	if err != nil {
		t.Fatal(err)
	}
	span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}, TraceState: state})
	ctx := trace.ContextWithSpanContext(t.Context(), span)

	events := []outbox.Event{withPayload(1), withPayload([]byte{0xfb, 0xff}), withPayload([]byte(nil)), withPayload(nil), withPayload(2)}
	shared := map[string]string{"a": "b"}
	events[0].Headers, events[1].Headers = shared, shared
	events[4].Headers = map[string]string{"TraceParent": "own", "content-type": "a/b+json"}
	inTx(t, url, "", false, func(tx any) error { return outbox.Outbox{Binary: true}.Write(ctx, tx, events...) })

	got := testkit.Column[string](t, url, "SELECT concat_ws(' ', payload, headers - 'Schema-Version') FROM outbox ORDER BY seq")
	want := []string{
		`\x31 {"a": "b", "tracestate": "s=1", "Content-Type": "application/json"}`,
		`\xfbff {"a": "b", "tracestate": "s=1"}`,
		`\x {"tracestate": "s=1"}`,
		`{"tracestate": "s=1"}`,
		`\x32 {"TraceParent": "own", "content-type": "a/b+json"}`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
