package outboxsql_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The table has an index for the value 0 alone, which must not pass for one that has NULL.
func TestNullCanBePendingAndIsIndexed(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	for _, typ := range []string{"varchar(9)", "smallint"} {
		testkit.Exec(t, url, "DROP TABLE IF EXISTS outbox;"+fmt.Sprintf(delayed, "date, status "+typ)+
			`INSERT INTO outbox (status) VALUES (NULL), ('0'), ('1'), ('2'); INSERT INTO outbox (status) SELECT '1' FROM generate_series(1, 5000); ANALYZE outbox`)
		for _, c := range []struct {
			pending []string
			want    string // the pending rows, and those that stay
		}{{[]string{"0"}, "2 124"}, {[]string{event.Null}, "1 124"}, {[]string{"0", event.Null}, "12 124"}} {
			s := delayedSpec("")
			s.Published = outboxsql.PublishedColumn{Column: "status", Pending: c.pending, Done: "1"}
			opened := openDelayed(t, conn, s)
			if err := outboxsql.Reading(t.Context(), conn, func(tx pgx.Tx) error { return outboxsql.CheckConstraints(t.Context(), tx, opened) }); err != nil {
				t.Error(err)
			}
			ids := func(where string) string {
				return testkit.Value[string](t, url, "SELECT string_agg(id::text, '' ORDER BY id)"+opened.From()+" WHERE "+where)
			}
			if got := ids(opened.Unpublished()) + " " + ids(opened.Stays()); got != c.want {
				t.Errorf("%s %q: rows %s, want %s", typ, c.pending, got, c.want)
			}
			for _, want := range []bool{false, true} {
				if a, err := outboxsql.ReadAccess(t.Context(), conn, opened, "id"); err != nil || a.Indexed != want {
					t.Errorf("%s %q: indexed is %t, want %t: %v", typ, c.pending, a.Indexed, want, err)
				}
				testkit.Exec(t, url, "DO $block$ "+s.IndexBlock()+" $block$")
			}
			var plan string
			err := conn.QueryRow(t.Context(), "EXPLAIN (FORMAT JSON) "+opened.Polling(true).Read(false), []int64{}, []int64{}, []int32{1}, 10).Scan(&plan)
			if err != nil || strings.Contains(plan, "Seq Scan") || strings.Contains(plan, "outbox_pkey") {
				t.Errorf("%s %q: the index is not used: %v\n%s", typ, c.pending, err, plan)
			}
		}
	}
}
