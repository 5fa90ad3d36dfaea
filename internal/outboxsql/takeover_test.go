package outboxsql_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The old relay has abandoned rows 2 and 3. An operator makes row 2 pending again. Polling publishes it, and row 4, which was pending.
func TestRowThatPollingHasPublishedAfterAFailureIsNotDoneBefore(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox (id int, payload text, status text);
		INSERT INTO outbox VALUES (1, '', 'sent'), (2, '', 'failed'), (3, '', 'failed'), (4, '', 'new'), (5, '', 'sent')`)
	conn := testkit.Connect(t, url)
	opened, err := outboxsql.Open(t.Context(), conn, outboxsql.Spec{
		Table:     &event.Table{Name: "public.outbox", Kind: event.KindEvent, Columns: event.Columns{ID: "id", Payload: "payload"}, Sparse: true},
		Published: outboxsql.PublishedColumn{Column: "status", Pending: []string{"new"}, Done: "sent"}, Marks: true,
	})
	var k outboxsql.Takeover
	if err == nil {
		err = outboxsql.Reading(t.Context(), conn, func(tx pgx.Tx) (err error) {
			k, err = opened.ReadTakeover(t.Context(), tx, outboxsql.Beginning{})
			return err
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, "UPDATE outbox SET status = 'sent' WHERE id IN (2, 4)")
	if ids := testkit.Value[string](t, url, "SELECT string_agg(id::text, ' ' ORDER BY id)"+opened.From()+" WHERE "+opened.Before(k)); ids != "1 3 5" {
		t.Errorf("rows %s count as done before", ids)
	}
}
