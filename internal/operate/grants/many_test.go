package grants_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestScriptGrowsNoFasterThanItsTables(t *testing.T) {
	for _, c := range []struct{ kind, key, item string }{
		{"wal", "outboxes", "{table: t%03d.outbox, subject: 't%03[1]d.{aggregate_id}'}"},
		{"poll", "outboxes", "{table: t%03d.outbox, subject: 't%03[1]d.{aggregate_id}'}"},
		{"wal", "tables", "{table: t%03d.piers%03[1]d, columns: [name]}"},
	} {
		size := func(tables int) int {
			text := "source: {name: app, kind: " + c.kind + "}\n" + c.key + ":"
			for i := range tables {
				text += "\n- " + fmt.Sprintf(c.item, i)
			}
			return len(script(t, load(t, text), grants.SQLOptions{}))
		}
		if few, more, most := size(5), size(10), size(15); most-more > more-few {
			t.Errorf("%s, %s: 5, 10 and 15 take %d, %d and %d bytes", c.kind, c.key, few, more, most)
		}
	}
}

func TestRefusedIndexNamesTheOwnersOfAllTables(t *testing.T) {
	t.Parallel()
	url := testkit.Postgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE ROLE tidegate; CREATE ROLE first; CREATE ROLE second; CREATE ROLE runner;
		CREATE TABLE a (id bigint, aggregate_id text, published_at timestamptz); CREATE TABLE b (LIKE a);
		ALTER TABLE a OWNER TO first; ALTER TABLE b OWNER TO second; GRANT ALL ON a, b TO runner WITH GRANT OPTION`)
	c := load(t, fmt.Sprintf("source: {name: app, kind: poll}\npostgres: {url: %q}\noutboxes: [{table: public.a, subject: a}, {table: public.b, subject: b}]", url))

	_, err := testkit.Connect(t, url).Exec(t.Context(), "SET ROLE runner;\n"+script(t, c, grants.SQLOptions{Role: "tidegate"}))
	refusal, refused := errors.AsType[*pgconn.PgError](err)
	if !refused || !strings.Contains(refusal.Message, "must be owner") || !strings.HasSuffix(refusal.Hint, "owners: first, second.") {
		t.Errorf("the script ends with %#v", err)
	}
}
