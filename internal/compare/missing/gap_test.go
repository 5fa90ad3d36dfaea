package missing_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A row's created_at is when its transaction began. So it may be older than a gap without a floor, although it was committed in it.
func TestAnEstimatedGapHasTheRowsOfLongTransactions(t *testing.T) {
	s := newSetup(t, 4, jetstream.StreamConfig{MaxMsgs: 1})
	s.put(message(1), message(4))
	counts, findings := s.compare(func(c *missing.Comparison) { c.Gap = &missing.Gap{Since: createdAt(2).Add(time.Second)} })
	if !slices.Equal(findings, []string{"missing 3"}) || counts.LeftOut != 2 {
		t.Errorf("found %v and %+v, want row 3 missing, and rows 1 and 2 in doubt", findings, counts)
	}
}

func TestDismissedRowsAreNotMissing(t *testing.T) {
	s := newSetup(t, 4, jetstream.StreamConfig{})
	s.put(message(4))
	_, findings := s.compare(func(c *missing.Comparison) { c.Dismissed = createdAt(2).Add(time.Second) })
	if !slices.Equal(findings, []string{"missing 3"}) {
		t.Errorf("found %v, want only the row that is younger than the dismissal", findings)
	}
}

// Every row has a transaction id above the gap's ceiling, as after an update.
func TestAnUpdatedRowStaysInItsGap(t *testing.T) {
	s := newSetup(t, 4, jetstream.StreamConfig{MaxMsgs: 1})
	s.put(message(1), message(4))
	_, findings := s.compare(func(c *missing.Comparison) {
		c.Gap = &missing.Gap{Since: createdAt(1).Add(time.Second), Ceiling: 1, Until: createdAt(2).Add(time.Second)}
	})
	if !slices.Equal(findings, []string{"missing 2"}) {
		t.Errorf("found %v, want only the row that was created during the gap", findings)
	}
}

func TestAGapSaysWhetherItsRowsAreEstimated(t *testing.T) {
	for floor, want := range map[uint64]bool{0: true, 7: false} {
		gap := missing.Gap{Why: missing.SlotLost, Since: createdAt(1), Floor: floor}
		if strings.Contains(gap.String(), "estimated") != want {
			t.Errorf("with the floor %d: %s", floor, &gap)
		}
	}
}

func TestJoinedGapsCoverBoth(t *testing.T) {
	type gap = missing.Gap
	type losses = map[string]missing.Loss
	early, late := createdAt(1), createdAt(2)
	lossOf := func(since time.Time, whole bool) gap { return gap{Losses: losses{"A": {Since: since, Whole: whole}}} }

	for _, c := range []struct{ a, b, want gap }{
		{gap{Since: early, Floor: 9}, gap{Since: late, Floor: 5}, gap{Since: early, Floor: 5}},
		{gap{Since: early, Floor: 9}, gap{Since: late}, gap{Since: early}},
		{gap{Since: late, Floor: 9}, gap{Losses: losses{"A": {}}}, gap{Since: late, Floor: 9, Losses: losses{"A": {}}}},
		{gap{Losses: losses{"A": {}}}, gap{Losses: losses{"B": {}, "C": {}}}, gap{Losses: losses{"A": {}, "B": {}, "C": {}}}},
		{lossOf(early, false), lossOf(late, false), lossOf(early, false)},
		{lossOf(early, false), lossOf(late, true), lossOf(early, true)},
		{lossOf(time.Time{}, false), lossOf(late, false), lossOf(late, true)},
	} {
		before := fmt.Sprint(c)
		for _, got := range []*gap{c.a.With(&c.b), c.b.With(&c.a)} {
			if !reflect.DeepEqual(*got, c.want) || fmt.Sprint(c) != before {
				t.Errorf("%+v and %+v give %+v, want %+v", c.a, c.b, *got, c.want)
			}
		}
	}
}

func TestAGapEndsAfterEveryOpenTransaction(t *testing.T) {
	url := testkit.SharedPostgres(t).URL("postgres")
	tx, err := testkit.Connect(t, url).Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var open uint64
	if err := tx.QueryRow(t.Context(), "SELECT pg_current_xact_id()::text::bigint").Scan(&open); err != nil {
		t.Fatal(err)
	}

	var gap missing.Gap
	err = gap.End(t.Context(), testkit.Connect(t, url))
	if err != nil || gap.Ceiling <= open || gap.Until.IsZero() {
		t.Errorf("transaction %d is open, and the gap is %+v: %v", open, gap, err)
	}
}
