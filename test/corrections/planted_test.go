package corrections_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestOracleNoticesWrongOutcomes(t *testing.T) {
	rows := []*row{
		{number: 1, aggregate: "a", bodies: []string{"moved"}, step: step{fate: moved}},
		{number: 2, aggregate: "a", bodies: []string{"corrected"}, step: step{fate: corrected}},
		{number: 3, aggregate: "a", bodies: []string{"inserted"}},
		{number: 4, aggregate: "a", outcome: staysParked},
		{number: 5, aggregate: "a", bodies: []string{"inserted"}, outcome: waits},
	}
	one, two, three := message{1, "a", "moved", "repair"}, message{2, "a", "corrected", "parked"}, message{3, "a", "inserted", "parked"}
	for name, c := range map[string]struct {
		reason   string
		messages []message
		state    parking.State
	}{
		"right":                  {"", []message{two, three, one}, parking.Parked},
		"lost":                   {"stored 0 times", []message{one, three}, parking.Parked},
		"repeated":               {"stored 2 times", []message{one, two, two, three}, parking.Parked},
		"invented":               {"belongs to no row", []message{one, two, three, {}}, parking.Parked},
		"reordered":              {"out of order", []message{one, three, {2, "a", "corrected", "repair"}}, parking.Parked},
		"moved without a mark":   {"out of order", []message{two, three, {1, "a", "moved", "parked"}}, parking.Parked},
		"not corrected":          {"wrong values", []message{one, {2, "a", "inserted", "parked"}, three}, parking.Parked},
		"the former aggregate":   {"wrong values", []message{{1, "b", "moved", "repair"}, two, three}, parking.Parked},
		"past a parked row":      {"must not be stored", []message{one, two, three, {5, "a", "inserted", ""}}, parking.Parked},
		"released without a row": {"is not parked", []message{one, two, three}, parking.Released},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) { check(t, rows, c.messages, map[int]parking.State{4: c.state}) })
		})
	}
}
