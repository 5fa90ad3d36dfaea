package outboxsql_test

import (
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestRecordsWhoseColumnsWereRenamedHideNoRow(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz, sent bool);
		INSERT INTO outbox (id, created_at, sent) VALUES (1, '2020-01-01', true), (2, '2020-01-02', false), (3, '2022-01-01', true)`)
	conn := testkit.Connect(t, url)
	table, err := outboxsql.Open(t.Context(), conn, outboxsql.Spec{
		Table: &event.Table{Name: "public.outbox", Kind: event.KindEvent}, Published: outboxsql.PublishedColumn{Column: "sent"},
	})
	if err != nil {
		t.Fatal(err)
	}
	want := func(condition string, id int) {
		t.Helper()
		if got := testkit.Column[int](t, url, "SELECT id"+table.From()+" WHERE "+condition); !slices.Equal(got, []int{id}) {
			t.Errorf("%s selects %v, want row %d", condition, got, id)
		}
	}
	want(outboxsql.Takeover{Rows: true, UpTo: map[string]string{"number": "2"}, At: time.Now()}.Condition(table), 1)
	want(outboxsql.Takeover{Rows: true, UpTo: map[string]string{"made": "2020-01-02"}, At: time.Now()}.Condition(table), 1)

	b, err := outboxsql.NewBoundary(t.Context(), conn, table)
	if err == nil {
		b.Withheld = outboxsql.RowSet{XID: 1, Column: "number", UpTo: "2"}
		b, err = b.Applicable(t.Context(), conn, table)
	}
	if err != nil {
		t.Fatal(err)
	}
	want(b.UnprovenRows(table), 2)
}
