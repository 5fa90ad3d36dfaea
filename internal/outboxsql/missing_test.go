package outboxsql_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Verification reports ranges of two rows, by either of two columns. The second row of each is missing.
func TestNoMissingRowIsForgottenWhenItsRecordOverflows(t *testing.T) {
	covers := func(m outboxsql.MissingRows, id string, found outboxsql.Range) bool {
		return slices.Contains(m.IDs, id) || slices.ContainsFunc(m.Ranges, func(r outboxsql.Range) bool {
			sameKind := r.Column == found.Column && (found.Pending || !r.Pending)
			within := r.After < id && id <= r.UpTo
			return r == outboxsql.Range{} || (sameKind && within)
		})
	}

	dice := rand.New(rand.NewPCG(1, 0))
	var m outboxsql.MissingRows
	var reported []outboxsql.Range
	for n := 1000; n < 1400; n += 2 {
		r := outboxsql.Range{Column: strconv.Itoa(dice.IntN(2)), After: strconv.Itoa(n), UpTo: strconv.Itoa(n + 2), Pending: dice.IntN(2) == 0}
		reported = append(reported, r)
		examined := m
		m = m.With([]string{r.UpTo}, r, time.Unix(int64(n), 0), 5)

		for _, earlier := range reported {
			if !covers(m, earlier.UpTo, earlier) {
				t.Fatalf("after %+v, the row of %+v is forgotten", r, earlier)
			}
		}
		if rest := m.Without(examined); rest.IsZero() || !covers(rest, r.UpTo, r) || m.SeenAt.Unix() != int64(n) {
			t.Fatalf("an earlier examination accounts for the row of %+v", r)
		}
	}
}

func TestWhichRowsARecordOfMissingRowsSelects(t *testing.T) {
	type ranges = []outboxsql.Range
	must(t, scenes(t)(func(s *outboxsql.Spec) { s.Published.Column = "Flag" }, func(s scene) {
		for want, m := range map[string]outboxsql.MissingRows{
			"B":   {Ranges: ranges{{Column: "Millis", After: "1000", UpTo: "2000"}}},
			"a":   {Ranges: ranges{{Column: "Millis", After: "1000", Pending: true}}},
			"AB":  {IDs: []string{"B"}, Ranges: ranges{{Column: "Millis", UpTo: "1000"}}},
			"Ba":  {Ranges: ranges{{Column: "Tx", UpTo: "9", Pending: true}, {Column: "N", After: "0"}}},
			"ABa": {Ranges: ranges{{Column: "renamed", UpTo: "0"}}},
		} {
			whole, indexed := m.Conditions(s.Table)
			s.want(whole, want)
			s.want(outboxsql.Or(indexed...), want)
		}
	}))
}
