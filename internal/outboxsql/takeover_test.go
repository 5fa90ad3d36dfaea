package outboxsql_test

import (
	"slices"
	"testing"
	"time"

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
			k, err = outboxsql.ReadTakeover(t.Context(), tx, opened, outboxsql.Beginning{})
			return err
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, "UPDATE outbox SET status = 'sent' WHERE id IN (2, 4)")
	if ids := testkit.Value[string](t, url, "SELECT string_agg(id::text, ' ' ORDER BY id)"+opened.From()+" WHERE "+k.Condition(opened)); ids != "1 3 5" {
		t.Errorf("rows %s count as done before", ids)
	}
}

func TestOnlyRowsBeforeTheFirstEventAreAnotherRelays(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (id serial, published_at timestamptz DEFAULT now(), "+columns+`);
		INSERT INTO outbox (created_at) SELECT to_timestamp(n) FROM unnest('{10, 20, 30, 40, 5}'::int[]) n;
		UPDATE outbox SET published_at = NULL WHERE id = 1`)
	conn := testkit.Connect(t, url)
	opened := openDelayed(t, conn, delayedSpec(""))
	var k outboxsql.Takeover
	must(t, outboxsql.Reading(t.Context(), conn, func(tx pgx.Tx) (err error) {
		k, err = outboxsql.ReadTakeover(t.Context(), tx, opened, outboxsql.Beginning{IDs: []string{"4", "3"}, At: time.Now()})
		return err
	}))

	testkit.Exec(t, url, "UPDATE outbox SET published_at = now()")
	for _, id := range []string{"1", "2", "3", "4", "5"} {
		if has, err := k.Has(t.Context(), conn, opened.Spec, []byte(id)); err != nil || has != (id == "2") {
			t.Errorf("row %s was done before: %t, %v", id, has, err)
		}
	}
	for _, vague := range []outboxsql.Takeover{{Rows: true}, {Rows: true, UpTo: k.UpTo, Pending: make([]string, 500)}} {
		if has, err := vague.Has(t.Context(), conn, opened.Spec, []byte("2")); err != nil || has {
			t.Errorf("the bounds %v and %d pending rows prove that a row was done: %v", vague.UpTo, len(vague.Pending), err)
		}
	}

	testkit.Exec(t, url, "UPDATE outbox SET published_at = NULL")
	if ids := testkit.Column[int](t, url, "SELECT id"+opened.From()+" WHERE "+k.PendingSince(opened)); !slices.Equal(ids, []int{2}) {
		t.Errorf("rows %v count as requeued", ids)
	}
}
