package outboxsql_test

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestAPartialIndexFindsNewRowsOnlyIfItHasThePendingOnes(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TYPE phase AS ENUM ('NEW', 'SENT'); CREATE TABLE t (id int, "+columns+
		`, sent_at timestamptz, "Sent" bool DEFAULT false, unset bool, state varchar(9), phase phase)`)
	type mark = outboxsql.PublishedColumn
	twoValues := mark{Column: "state", Pending: []string{"NEW", "RETRY"}, Done: "SENT"}
	conn := testkit.Connect(t, url)
	for _, c := range []struct {
		mark  mark
		where string
		want  bool
	}{
		{mark{Column: "sent_at"}, "sent_at IS NULL", true},
		{mark{Column: "sent_at"}, "sent_at IS NOT NULL", false},
		{mark{Column: "sent_at"}, "sent_at IS NULL AND id > 5", false},
		{mark{}, "sent_at IS NULL", false},
		{mark{Column: "Sent"}, `NOT "Sent"`, true},
		{mark{Column: "Sent"}, `"Sent" = false`, true},
		{mark{Column: "Sent"}, `"Sent"`, false},
		{mark{Column: "unset"}, "NOT unset", false},
		{mark{Column: "unset"}, "unset IS NOT TRUE", true},
		{twoValues, "state IN ('RETRY', 'NEW')", true},
		{twoValues, "state <> 'SENT'", true},
		{twoValues, "state = 'NEW'", false},
		{twoValues, "state::int = 1", false},
		{mark{Column: "state", Pending: []string{"NEW", event.Null}}, "state = 'NEW'", false},
		{mark{Column: "state", Done: "SENT"}, "state IS DISTINCT FROM 'SENT'", true},
		{mark{Column: "state", Done: "SENT"}, "state = 'FAILED'", false},
		{mark{Column: "phase", Pending: []string{"NEW"}}, "phase = 'NEW'", true},
	} {
		tx, err := conn.Begin(t.Context())
		must(t, err)
		_, err = tx.Exec(t.Context(), "CREATE INDEX ON t (id) WHERE "+c.where)
		must(t, err)
		table, err := outboxsql.Open(t.Context(), tx, outboxsql.Spec{Table: &event.Table{Name: "public.t", Kind: event.KindEvent}, Published: c.mark})
		must(t, err)
		finders, err := outboxsql.Finders(t.Context(), tx, table)
		must(t, err)
		if got := slices.ContainsFunc(finders, func(f outboxsql.Finder) bool { return f.Indexed && f.Where != "" }); got != c.want {
			t.Errorf("mark %+v, index WHERE %s: the finders are %+v", c.mark, c.where, finders)
		}
		full, err := outboxsql.ReadFullIndexes(t.Context(), tx, "t")
		if len(full) > 0 || err != nil {
			t.Errorf("index WHERE %s: ReadFullIndexes returns %+v, %v", c.where, full, err)
		}
		must(t, tx.Rollback(t.Context()))
	}
}
