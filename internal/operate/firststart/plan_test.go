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
