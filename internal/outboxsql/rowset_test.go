package outboxsql_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// openWithRows creates an outbox, and runs SQL that fills it.
func openWithRows(t *testing.T, sql string) (url string, table *outboxsql.Table) {
	t.Helper()
	url = testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (id text, payload text, created_at timestamptz);"+sql)
	table, err := outboxsql.Open(t.Context(), testkit.Connect(t, url), outboxsql.Spec{Table: &event.Table{
		Name: "public.outbox", Kind: event.KindEvent, Columns: event.Columns{ID: "id", Payload: "payload", CreatedAt: "created_at"}, Sparse: true,
	}})
	if err != nil {
		t.Fatal(err)
	}
	return url, table
}

func TestWhichRowsMayHaveBeenCommittedAfterAMoment(t *testing.T) {
	url, table := openWithRows(t, "INSERT INTO outbox VALUES ('before', '', now() - interval '1h'), ('ahead', '', now() + interval '1h')")
	moment := outboxsql.Moment{XID: testkit.Value[uint64](t, url, "SELECT pg_current_xact_id()::text::bigint"), At: time.Now()}
	testkit.Exec(t, url, "INSERT INTO outbox VALUES ('long', '', now() - interval '1h'), ('updated', '', now() - interval '2 days')")
	set := outboxsql.RowSet{IDs: []string{"before", "ahead", "long", "updated"}, After: moment}
	if ids := testkit.Value[string](t, url, "SELECT string_agg(id, ' ' ORDER BY id)"+table.From()+" WHERE "+table.In(set)); ids != "ahead long" {
		t.Errorf("got %s", ids)
	}
}
