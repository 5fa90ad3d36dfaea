package grants_test

import (
	"errors"
	"fmt"
	"slices"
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

func TestPlainStatementsOfSeveralOutboxesCanBeReviewed(t *testing.T) {
	for kind, c := range map[string]struct {
		lists    int
		has, not []string
	}{
		"wal":  {2, []string{"should own each publication", "wal_level", "max_slot_wal_keep_size", "pg_hba.conf"}, nil},
		"poll": {1, []string{"pg_hba.conf"}, []string{"publication", "wal_level"}},
	} {
		cfg := load(t, "source: {name: app, kind: "+kind+"}\noutboxes: [{table: a.outbox, subject: a}, {table: b.outbox, subject: b}]")
		sql, err := grants.Plain(cfg, grants.SQLOptions{})
		if err != nil || strings.Count(sql, "\n  \"a\".\"outbox\",\n  \"b\".\"outbox\"\n") != c.lists || !strings.Contains(sql, "\n  \"a\",\n  \"b\"\n") {
			t.Errorf("%s: want one name a line: %v\n%s", kind, err, sql)
		}
		for _, word := range slices.Concat(c.has, c.not) {
			if want := slices.Contains(c.has, word); strings.Contains(sql, word) != want {
				t.Errorf("%s: %q is wanted: %t\n%s", kind, word, want, sql)
			}
		}
	}
}
