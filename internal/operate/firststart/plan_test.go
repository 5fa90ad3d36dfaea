package firststart_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/firststart"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestLargeTableIsSampledButItsPendingRowsAreCounted(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE UNLOGGED TABLE outbox (id int, payload text, sent_at timestamptz) WITH (fillfactor = 10);
		INSERT INTO outbox SELECT n, repeat('x', 800), CASE WHEN n > 3 THEN now() END FROM generate_series(1, 8003) n`)
	conn := testkit.Connect(t, url)
	mapping := &event.Table{Name: "public.outbox", Kind: event.KindEvent, Columns: event.Columns{ID: "id", Payload: "payload"}, Sparse: true}
	opened, err := outboxsql.Open(t.Context(), conn, outboxsql.Spec{Table: mapping, Published: outboxsql.PublishedColumn{Column: "sent_at"}})
	if err != nil {
		t.Fatal(err)
	}
	p, err := firststart.Read(t.Context(), conn, opened, false)
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Join(p.Rows(), "\n")
	if p.Done < 7000 || p.Done > 9000 || !strings.Contains(text, "publishes 3 rows\nskips about ") || !strings.Contains(text, "a sample of") {
		t.Error(text)
	}
	if p, err = firststart.Read(t.Context(), conn, opened, true); err != nil || p.Publish != 0 || p.Skipped != 3 {
		t.Errorf("with slot.snapshot: skip: %+v, %v", p, err)
	}
}

func TestEveryRowIsCountedOnceAndEachContradictionIsNamed(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox AS SELECT 1 AS id, '' AS payload, kind, status, sent_at, due, processed FROM (VALUES
		(1, 'ours', 'NEW', now(), NULL, false), (2, 'ours', 'NEW', NULL, NULL, true), (4, 'ours', 'NEW', NULL, now() + interval '1 day', true),
		(5, 'ours', 'SENT', now(), NULL, true), (6, 'ours', 'SENT', NULL, NULL, true), (7, 'ours', NULL, NULL, NULL, false),
		(8, 'theirs', 'NEW', NULL, NULL, true), (9, NULL, 'FAILED', NULL, NULL, true)) v (n, kind, status, sent_at, due, processed), generate_series(1, n);
		INSERT INTO outbox (kind, status) SELECT 'ours', generate_series(1, 12)`)
	conn := testkit.Connect(t, url)
	spec := outboxsql.Spec{
		Table:     &event.Table{Name: "public.outbox", Kind: event.KindEvent, Columns: event.Columns{ID: "id", Payload: "payload"}, Sparse: true},
		Published: outboxsql.PublishedColumn{Column: "status", Pending: []string{"NEW"}, Done: "SENT", At: "sent_at"}, Due: "due", Marks: true,
	}
	spec.Only = map[string][]string{"kind": {"ours"}}
	opened, err := outboxsql.Open(t.Context(), conn, spec)
	if err != nil {
		t.Fatal(err)
	}
	p, err := firststart.Read(t.Context(), conn, opened, false)
	if err != nil {
		t.Fatal(err)
	}

	text := strings.Join(append(p.Rows(), p.Doubts()...), "\n")
	for _, want := range []string{
		"publishes 3 rows", "holds 4 rows", "skips 11 rows that status shows as done", "skips 17 rows that the key",
		"skips 5 rows whose status is", "status is NULL in 7 rows", "sent_at disagree on 1 row that will be published",
		"processed disagree on 2 rows that will be published", "sent_at disagree on 6 rows that will be skipped",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("want %q in:\n%s", want, text)
		}
	}
}
