package outboxsql_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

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
	if ids := testkit.Value[string](t, url, "SELECT string_agg(id, ' ' ORDER BY id)"+table.From()+" WHERE "+set.Condition(table)); ids != "ahead long" {
		t.Errorf("got %s", ids)
	}
}

func TestASetKeepsItsRowsThroughAnUpdate(t *testing.T) {
	with := scenes(t)
	dated := func(s *outboxsql.Spec) {
		s.Columns.CreatedAt = "At"
		s.Published = outboxsql.PublishedColumn{Column: "State", Pending: []string{"NEW"}, Done: "SENT"}
	}
	for name, c := range map[string]struct {
		before, update string
		most           int
	}{
		"listed":            {`"N" = 1`, `"At" = now()`, 3},
		"bounded":           {`"N" = 1`, `"N" = 2`, 2},
		"a long id":         {`"Id" = repeat('x', 200)`, `"N" = 2`, 3},
		"without a time":    {`"At" = NULL`, `"N" = 2`, 2},
		"dated far ahead":   {`"At" = now() + '1 year'`, `"N" = 2`, 2},
		"failed, and dated": {`"State" = 'FAILED'`, `"At" = now()`, 2},
	} {
		for _, read := range []func(context.Context, pgx.Tx, *outboxsql.Table, string, int) (outboxsql.RowSet, error){
			outboxsql.ReadRowSet, outboxsql.ReadNarrowSet,
		} {
			must(t, with(dated, func(s scene) {
				s.exec(`UPDATE "Out" SET "At" = to_timestamp(ascii("Id")); UPDATE "Out" SET ` + c.before + ` WHERE "Code" = 'y'`)
				set, err := read(t.Context(), s.tx, s.Table, "true", c.most)
				must(t, err)

				s.exec(`UPDATE "Out" SET ` + c.update + ` WHERE "Code" = 'y'; INSERT INTO "Out" ("Id", "Tx", "At") VALUES ('new', '1', now())`)
				set.XID = min(set.XID, 1) // the rows of this open transaction have no xmin that can be compared
				s.want("("+set.Condition(s.Table)+") IS NOT TRUE /* "+name+" */", "new")
			}))
		}
	}
}
