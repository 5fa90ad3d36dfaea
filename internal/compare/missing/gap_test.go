package missing_test

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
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
