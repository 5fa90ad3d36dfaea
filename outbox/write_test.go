package outbox_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"
	"go.opentelemetry.io/otel/trace"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
	"github.com/tidegate-cdc/tidegate/outbox"
)

// database returns a new database with the migrated tables.
func database(t testing.TB) string {
	t.Helper()
	url := testkit.SharedPostgres(t).Database(t)
	if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	return url
}

// driver is a database driver with its settings. mode is pgx's default_query_exec_mode.
type driver struct {
	name, mode string
	sql        bool
}

var drivers = []driver{
	{name: "pgx"},
	{name: "pgx exec", mode: "exec"},
	{name: "pgx simple protocol", mode: "simple_protocol"},
	{name: "database/sql", sql: true},
	{name: "database/sql exec", mode: "exec", sql: true},
}

// inTx runs fn in a transaction with the given driver, and commits it unless fn fails.
func inTx(t testing.TB, url, mode string, viaSQL bool, fn func(tx any) error) {
	t.Helper()
	if mode != "" {
		url += "&default_query_exec_mode=" + mode
	}
	if !viaSQL {
		if err := pgx.BeginFunc(t.Context(), testkit.Connect(t, url), func(tx pgx.Tx) error { return fn(tx) }); err != nil {
			t.Fatal(err)
		}
		return
	}
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	if err := fn(tx); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
}

func TestEventsAreStoredAsGivenWithEveryDriver(t *testing.T) {
	t.Parallel()
	url := database(t)
	span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{0x4b, 15: 0x36}, SpanID: trace.SpanID{0xf0, 7: 0xb7}, TraceFlags: trace.FlagsSampled})
	ctx := trace.ContextWithSpanContext(t.Context(), span)
	const id = "3f9c7a52-0c1e-4b7d-9a70-5d2f6c1b8e43"
	events := []outbox.Event{
		{
			ID: id, AggregateType: "order", AggregateID: `4711 "ü" \`, Type: "OrderPaid", AggregateVersion: 3, SchemaVersion: 2,
			Payload: map[string]any{"city": "Köln <b>", "total": 4999}, Headers: map[string]string{"tenant": "a,b"},
		},
		{AggregateType: "order", AggregateID: "1", Type: "raw", Payload: json.RawMessage(`[1.50, "\u0001"]`)},
		{AggregateType: "order", AggregateID: "1", Type: "null", Payload: []byte(`null`)},
		{AggregateType: "order", AggregateID: "1", Type: "text", Payload: "{}"},
		{AggregateType: "order", AggregateID: "1", Type: "tombstone"},
	}
	want := []string{
		`order|4711 "ü" \|OrderPaid|3|{"city": "Köln <b>", "total": 4999}|{"tenant": "a,b", "Schema-Version": "2"}`,
		`order|1|raw|-|[1.50, "\u0001"]|{"Schema-Version": "1"}`, `order|1|null|-|null|{"Schema-Version": "1"}`,
		`order|1|text|-|"{}"|{"Schema-Version": "1"}`, `order|1|tombstone|-|-|{"Schema-Version": "1"}`,
	}
	for _, d := range append(drivers, driver{name: "PgBouncer", mode: "exec"}) {
		t.Run(d.name, func(t *testing.T) {
			testkit.Exec(t, url, "TRUNCATE outbox")
			target := url
			if d.name == "PgBouncer" {
				target = testkit.PgBouncer(t, url)
			}
			inTx(t, target, d.mode, d.sql, func(tx any) error { return outbox.Write(ctx, tx, events...) })
			got := testkit.Column[string](t, url, `SELECT concat_ws('|', aggregate_type, aggregate_id, event_type, coalesce(aggregate_version::text, '-'),
				coalesce(payload::text, '-'), headers) FROM outbox ORDER BY seq`)
			if !slices.Equal(got, want) {
				t.Errorf("stored:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
			if got := testkit.Value[string](t, url, "SELECT id::text FROM outbox ORDER BY seq LIMIT 1"); got != id {
				t.Errorf("id %s", got)
			}
			if got := testkit.Column[string](t, url, "SELECT DISTINCT traceparent FROM outbox"); !slices.Equal(got, []string{"00-4b000000000000000000000000000036-f0000000000000b7-01"}) {
				t.Errorf("trace context %q", got)
			}
		})
	}
}

func TestEventsAreInsertedInArgumentOrder(t *testing.T) {
	t.Parallel()
	url := database(t)
	const n = 3000
	events := make([]outbox.Event, n)
	for i := range events {
		events[i] = outbox.Event{AggregateType: "order", AggregateID: fmt.Sprint(i * 7919 % n), Type: "changed", AggregateVersion: int64(i + 1), Payload: i}
	}
	inTx(t, url, "", false, func(tx any) error { return outbox.Write(t.Context(), tx, events...) })
	// The physical order is the order in the WAL.
	for _, order := range []string{"seq", "ctid"} {
		if wrong := testkit.Value[int](t, url, "SELECT count(*)::int FROM (SELECT aggregate_version AS v, row_number() OVER (ORDER BY "+order+") AS n FROM outbox) o WHERE v <> n"); wrong != 0 {
			t.Errorf("%d of %d rows are out of order by %s", wrong, n, order)
		}
	}
}

func TestOnlyTransactionsAreAccepted(t *testing.T) {
	t.Parallel()
	url := database(t)
	pool, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	conn, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	event := outbox.Event{AggregateType: "order", AggregateID: "1", Type: "paid"}
	for _, tx := range []any{pool, testkit.Connect(t, url), db, conn, nil} {
		err := outbox.Write(t.Context(), tx, event)
		if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%T is not a transaction: begin one", tx)) {
			t.Errorf("%T: %v", tx, err)
		}
		err = outbox.WriteFeature(t.Context(), tx, &outbox.Feature{ID: 1, Type: "moved"}, func() error { t.Error("the change runs"); return nil })
		if err == nil || !strings.Contains(err.Error(), "is not a transaction: begin one") {
			t.Errorf("%T: %v", tx, err)
		}
	}

	type wrapped struct{ *sql.Tx }
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := outbox.Write(t.Context(), wrapped{tx}, event); err != nil {
		t.Errorf("a type that embeds *sql.Tx: %v", err)
	}
	pooled, err := pool.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := outbox.Write(t.Context(), pooled, event); err != nil {
		t.Errorf("%T: %v", pooled, err)
	}
	_, _ = tx.Commit(), pooled.Commit(context.Background())
	if n := testkit.Value[int](t, url, "SELECT count(*)::int FROM outbox"); n != 2 {
		t.Errorf("%d rows", n)
	}
}

func TestEventsCanBeWrittenToAnotherTable(t *testing.T) {
	t.Parallel()
	url := database(t)
	testkit.Exec(t, url, `CREATE SCHEMA "Sales"; CREATE TABLE "Sales".outbox (LIKE public.outbox INCLUDING ALL); ALTER TABLE "Sales".outbox ALTER payload TYPE text`)
	inTx(t, url, "", false, func(tx any) error {
		return outbox.Outbox{Table: "Sales.outbox"}.Write(t.Context(), tx, outbox.Event{AggregateType: "order", AggregateID: "1", Type: "paid", Payload: 1})
	})
	if n := testkit.Value[int](t, url, `SELECT count(*)::int FROM "Sales".outbox WHERE payload = '1'`); n != 1 {
		t.Errorf("%d rows", n)
	}
}

// sqlTx is a *sql.Tx.
type sqlTx = *sql.Tx

func TestABinaryOutboxRefusesWhatConsumersCouldNotRead(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	for want, payload := range map[string]any{"the limit is 2000": make([]byte, 2000), "pass the []byte": struct{}{}, "is not JSON": json.RawMessage("x")} {
		e := outbox.Event{AggregateType: "order", AggregateID: "1", Type: "e", Payload: payload, Headers: map[string]string{"content-type": "application/protobuf"}}
		inTx(t, url, "", false, func(tx any) error {
			if err := (outbox.Outbox{Binary: true, MaxPayload: 2000}).Write(t.Context(), tx, e); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("error %v, want %s", err, want)
			}
			return nil
		})
	}
}
