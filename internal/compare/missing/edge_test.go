package missing_test

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestRowsThatExpiredBeforeEarlierRowsOfOtherAggregatesAreNotMissing(t *testing.T) {
	s := newSetup(t, 30, jetstream.StreamConfig{MaxMsgs: 25})
	s.put(message(5), message(15), message(7)) // they expire
	s.putRows(1, 30, 5, 15, 7, 13, 9)
	// Row 13 follows a stored row of its aggregate, and row 9 is younger than the first message.
	testkit.Exec(t, s.url, "UPDATE outbox SET created_at = now() + interval '1 hour' WHERE id = 9")
	want := func(change func(*missing.Comparison), older int64, findings ...string) {
		t.Helper()
		if counts, got := s.compare(change); counts.Older != older || counts.Rows != 30-older || !slices.Equal(got, findings) {
			t.Errorf("found %v and %+v, want %v and %d older rows", got, counts, findings, older)
		}
	}
	var memory missing.Memory
	defer memory.Close()
	for range 2 {
		want(func(c *missing.Comparison) { c.Memory, c.Recent = &memory, true }, 3, "missing 9", "missing 13")
	}
	all := []string{"missing 5", "missing 7", "missing 9", "missing 13", "missing 15"}
	want(func(c *missing.Comparison) { c.Window.All = true }, 0, all...)
	want(func(c *missing.Comparison) { c.Gap = &missing.Gap{Since: createdAt(20)} }, 0, all...)
}
