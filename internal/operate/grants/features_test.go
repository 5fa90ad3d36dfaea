package grants_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestFeatureTableGetsTheFullIdentityOnlyIfItIsNewAndCanBeUpdated(t *testing.T) {
	const stored = "ALTER TABLE features ADD twice int GENERATED ALWAYS AS (2 * v) STORED;"
	for name, c := range map[string]struct {
		since               int // the first version of PostgreSQL
		before, after, want string
	}{
		"new":                   {0, "", "", "f"},
		"published":             {0, "CREATE PUBLICATION tidegate_features FOR TABLE features", "", "d"},
		"a stored column":       {0, stored, "", "f"},
		"a later stored column": {0, "", stored, "f"},
		"a column list":         {15, "CREATE PUBLICATION other FOR TABLE features (id)", "", "d"},
		"a virtual column":      {18, "ALTER TABLE features ADD twice int GENERATED ALWAYS AS (2 * v) VIRTUAL", "", "d"},
		"another publication":   {18, stored + "CREATE PUBLICATION other FOR TABLE features", "", "d"},
		"among the outboxes":    {18, stored + "CREATE PUBLICATION tidegate FOR ALL TABLES WITH (publish = 'insert')", "", "d"},
	} {
		t.Run(name, func(t *testing.T) {
			url := testkit.SharedPostgres(t).PlainDatabase(t)
			if testkit.Value[int](t, url, "SELECT current_setting('server_version_num')::int / 10000") < c.since {
				t.Skipf("it needs PostgreSQL %d", c.since)
			}
			testkit.Exec(t, url, "CREATE TABLE outbox (id int); CREATE TABLE features (id int PRIMARY KEY, v int); INSERT INTO features VALUES (1, 1);"+c.before)
			cfg := load(t, "postgres: {url: '"+url+"'}\nsource: {name: app}\n"+
				"outboxes: [{table: public.outbox, kind: feature, geometry: wal, feature: {table: public.features}}]\n")
			testkit.Exec(t, url, script(t, cfg, grants.SQLOptions{Role: "identifies"}))

			testkit.Exec(t, url, c.after+"UPDATE features SET v = 2; DELETE FROM features")
			if got := testkit.Value[string](t, url, "SELECT relreplident::text FROM pg_class WHERE relname = 'features'"); got != c.want {
				t.Errorf("the replica identity is %s, want %s", got, c.want)
			}
		})
	}
}
