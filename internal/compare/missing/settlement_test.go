package missing

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The rows that are not named count as published, and may be deleted.
func TestUnprovenRowsStayAlthoughTheyAreTooManyToList(t *testing.T) {
	t.Parallel()
	o := newTwelveRows(t)
	tx, err := outboxsql.BeginRead(t.Context(), testkit.Connect(t, o.url))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		others  int
		ordered bool
		want    string
	}{
		{1, true, "2 5 7"},
		{mostLacking, true, "1 2 3 4 5 6 7"},
		{mostLacking + 1, true, "1 2 3 4 5 6 7"},
		{mostLacking, false, "1 2 3 4 5 6 7 8 9"},
	} {
		s := side{facts: o.facts(), selection: selection{unproven: "t.id <= 9"}}
		s.ordered = c.ordered
		for range c.others {
			s.lacking.add("2", 2)
		}
		s.lacking.add(keyAt("7", 7), 7)
		s.lacking.add(keyAt("5", 5), 5)

		var got string
		where, err := s.lackingRows(t.Context(), tx)
		if err == nil {
			err = tx.QueryRow(t.Context(), "SELECT string_agg(id::text, ' ' ORDER BY id) FROM outbox t WHERE "+where).Scan(&got)
		}
		if got != c.want {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}
