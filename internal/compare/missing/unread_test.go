package missing_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Each window is compared twice. An id that no statement can list makes one of the comparisons fetch every row.
func TestRowsThatTheServerCountsChangeNoResult(t *testing.T) {
	t.Parallel()
	for seed := range testkit.Repeats(2, 20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			dice := rand.New(rand.NewPCG(uint64(seed), 0))
			anOld, aNew := func() int { return 1 + dice.IntN(200) }, func() int { return 270 + dice.IntN(30) }
			s := newSetup(t, 300, jetstream.StreamConfig{MaxMsgs: 50})
			overtaken, twice := aNew(), anOld()
			s.putRows(230, 300, aNew(), aNew(), overtaken)
			s.put(message(overtaken), message(1000), late(message(anOld()), event.LateRepair))
			s.put(late(message(twice), event.LateRepair), late(message(twice), event.LateRepair))
			testkit.Exec(t, s.url, "UPDATE outbox SET event_type = 'other' WHERE id IN ($1, $2)", anOld(), aNew())
			parked := []string{fmt.Sprint(anOld()), fmt.Sprint(aNew())}

			proven := provenBoundary(t, s.url)
			for _, w := range []missing.Window{
				{},
				{Recovery: true},
				{Since: createdAt(aNew())},
				{Since: createdAt(100 + anOld()), Until: createdAt(301)},
				{FromID: fmt.Sprint(aNew())},
				{Aggregate: fmt.Sprint("order/", twice%10)},
				{All: true, Aggregate: "order/1"},
			} {
				comparing := func(parkedIDs ...string) func(*missing.Comparison) {
					return func(c *missing.Comparison) {
						c.Window = w
						c.Sides[0].Table.Only = map[string][]string{"event_type": {"e"}}
						c.Sides[0].Boundary = proven
						if seed%2 == 1 && w.IsUnrestricted() { // as after a failover
							c.Sides[0].Boundary.Unproven = outboxsql.RowSet{XID: 1, Column: "id", UpTo: "280"}
						}
						c.Parked = func(_, key string) bool { return slices.Contains(parked, event.KeyID(key)) }
						c.ParkedIDs = map[string][]string{"public.outbox": parkedIDs}
					}
				}
				want, none := s.describe(comparing(strings.Repeat("x", 1000)))
				got, unread := s.describe(comparing(parked...))
				if got != want || none != 0 || unread < 90 {
					t.Errorf("%+v, with %d rows unread:\n%s\nwith %d:\n%s", w, unread, got, none, want)
				}
			}
		})
	}
}

func provenBoundary(t *testing.T, url string) outboxsql.Boundary {
	return outboxsql.Boundary{Of: outboxsql.Identity{
		Database: testkit.Value[uint32](t, url, "SELECT oid FROM pg_database WHERE datname = current_database()"),
		Table:    testkit.Value[uint32](t, url, "SELECT 'outbox'::regclass::oid"),
		ID:       "id",
	}}
}

// describe returns the whole result of a comparison as text.
func (s *setup) describe(change func(*missing.Comparison)) (text string, unread int64) {
	var c *missing.Comparison
	found, findings, err := s.tryCompare(func(given *missing.Comparison) {
		c = given
		change(c)
	})
	if err != nil {
		s.t.Fatal(err)
	}
	defer found.Close()
	for row, err := range found.MissingOf("public.outbox") {
		findings = append(findings, fmt.Sprint(row.Key, err))
	}
	settlements, err := found.Settlements(s.t.Context(), c.Tx, 1000)
	if err != nil {
		s.t.Fatal(err)
	}
	settlements[0].Unsent = true
	return fmt.Sprintf("%+v %q %v", found.Tables[0], findings, settlements[0].Apply(c.Sides[0].Boundary).Unproven), found.Unread()
}

func TestAnAggregateMayHaveASlashInItsTypeOrItsID(t *testing.T) {
	t.Parallel()
	s := newSetup(t, 3, jetstream.StreamConfig{})
	testkit.Exec(t, s.url, "UPDATE outbox SET aggregate_type = 'shop/order' WHERE id = 1; UPDATE outbox SET aggregate_id = 'eu/2' WHERE id = 2")
	for name, want := range map[string]string{"shop/order/1": "missing 1", "order/eu/2": "missing 2"} {
		if _, findings := s.compare(func(c *missing.Comparison) { c.Window.Aggregate = name }); !slices.Equal(findings, []string{want}) {
			t.Errorf("%s has %q, want %s", name, findings, want)
		}
	}
}
