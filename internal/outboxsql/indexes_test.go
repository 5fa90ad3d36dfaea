package outboxsql_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestWhatAnIndexIsGoodFor(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	testkit.Exec(t, url, "CREATE TABLE t (id int, other int, sent_at timestamptz)")
	for definition, want := range map[string]struct {
		descending string
		finds      bool
	}{
		"(id)":                       {" DESC", true},
		"(id DESC, other)":           {" DESC", true},
		"(id DESC NULLS LAST)":       {" DESC NULLS LAST", true},
		"(id NULLS FIRST)":           {" DESC NULLS LAST", true},
		"(id) WHERE sent_at IS NULL": {" DESC", false},
		"(id) WHERE other IS NULL":   {},
		"(other, id)":                {},
		"((id + 1))":                 {},
		"USING hash (id)":            {"", true},
		"USING brin (id)":            {},
	} {
		testkit.Exec(t, url, "DROP INDEX IF EXISTS i; CREATE INDEX i ON t "+definition)
		all, err := outboxsql.ReadIndexes(t.Context(), conn, "public.t", "sent_at")
		must(t, err)
		descending := ""
		if index, found := all.Ordering("", "id"); found {
			descending = index.Descending()
		}
		if descending != want.descending || all.Find("id") != want.finds {
			t.Errorf("%s: got %+v", definition, all)
		}
	}
}

func TestPollingAndItsScriptAgreeOnWhichIndexServes(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	type mark = outboxsql.PublishedColumn
	states := func(pending ...string) mark { return mark{Column: "state", Pending: pending, Done: "SENT"} }
	for _, c := range []struct {
		mark           mark
		index          string
		serves, counts bool
	}{
		{states("NEW", "RETRY"), "(id) WHERE state IN ('RETRY', 'NEW')", true, true},
		{states("NEW"), "(id DESC) WHERE state <> 'SENT'", true, true},
		{states("NEW", "RETRY"), "(id) WHERE state = 'NEW'", false, false},
		{states("NEW", event.Null), "(id) WHERE state = 'NEW'", false, false},
		{states("NEW"), "(id) WHERE state = 'NEW' AND id > 5", false, false},
		{states("NEW"), "(id DESC NULLS LAST) WHERE state = 'NEW'", false, true},
		{states("NEW"), "(state)", false, true},
		{states(), "(state)", false, false},
		{mark{Column: "sent"}, "(id) WHERE NOT sent", false, false},
		{mark{Column: "sent"}, "(id) WHERE sent IS NOT TRUE", true, true},
		{mark{}, "(id) WHERE published_at IS NOT NULL", false, false},
		{mark{}, "(id) WHERE published_at IS NULL", true, true},
	} {
		testkit.Exec(t, url, `DROP TABLE IF EXISTS t; CREATE TABLE t (id int, payload text, created_at timestamptz,
			state varchar(9), sent bool, published_at timestamptz);
			CREATE INDEX ON t `+c.index)
		one := event.Field{Value: "all"}
		fields := map[string]event.Field{"aggregate_type": one, "aggregate_id": one, "event_type": one}
		spec := outboxsql.Spec{Table: &event.Table{Name: "public.t", Kind: event.KindEvent, Fields: fields}, Published: c.mark, Marks: true}
		table, err := outboxsql.Open(t.Context(), conn, spec)
		must(t, err)

		before, err := outboxsql.ReadAccess(t.Context(), conn, table, "id")
		must(t, err)
		testkit.Exec(t, url, "DO $do$ "+spec.IndexBlock()+" $do$; DO $do$ "+spec.IndexBlock()+" $do$")
		after, err := outboxsql.ReadAccess(t.Context(), conn, table, "id")
		must(t, err)

		added := testkit.Value[int](t, url, "SELECT count(*) - 1 FROM pg_indexes WHERE tablename = 't'")
		if before.Indexed != c.serves || (before.Indexed || before.FindsPending) != c.counts {
			t.Errorf("%+v: got %+v", c, before)
		}
		if !after.Indexed || (added == 0) != c.serves || added > 1 {
			t.Errorf("%+v: the script has added %d indexes, and one serves: %t", c, added, after.Indexed)
		}
	}
}
