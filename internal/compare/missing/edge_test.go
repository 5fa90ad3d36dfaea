package missing_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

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

func TestEdgeHidesNoLostRows(t *testing.T) {
	const marked = "ALTER TABLE outbox ADD published_at timestamptz DEFAULT now()"
	for name, tc := range map[string]struct {
		table        string
		polls        bool
		removed      int
		writtenLater bool
		missing      int64
	}{
		"written later, without created_at": {"ALTER TABLE outbox DROP created_at", false, 10, true, 3},
		"marked later":                      {marked, true, 10, true, 3},
		"marked with the first message":     {marked, true, 10, false, 0},
		"more than the stream has removed":  {marked, true, 2, false, 3},
	} {
		t.Run(name, func(t *testing.T) {
			stored := tc.removed + 2
			s := newSetup(t, stored+3, jetstream.StreamConfig{MaxMsgs: 2})
			s.putRows(1, stored)
			testkit.Exec(t, s.url, tc.table)
			if tc.writtenLater {
				testkit.Exec(t, s.url, fmt.Sprint("UPDATE outbox SET id = id WHERE id > ", stored))
			}
			counts, _ := s.compare(func(c *missing.Comparison) {
				spec := &c.Sides[0].Table
				spec.Marks = tc.polls
				spec.Optional = []string{"created_at"}
				spec.Sparse = true
			})
			if counts.Missing != tc.missing {
				t.Errorf("counted %+v, want %d missing", counts, tc.missing)
			}
		})
	}
}

func TestATenantsPurgeKeepsTheEdgeOfAStreamWithAMaximumAge(t *testing.T) {
	for maxAge, want := range map[time.Duration]int64{0: 3, time.Hour: 0} {
		s := newSetup(t, 30, jetstream.StreamConfig{MaxMsgs: 27, MaxAge: maxAge})
		s.put(message(5), message(15), message(7)) // they expire
		s.putRows(1, 30, 5, 15, 7)
		testkit.Exec(t, s.url, "DELETE FROM outbox WHERE id = 21")
		stream, err := s.js.Stream(t.Context(), "OUT")
		s.must(err)
		s.must(stream.DeleteMsg(t.Context(), 21))
		if counts, got := s.compare(func(*missing.Comparison) {}); counts.Missing != want {
			t.Errorf("with max_age %s: found %v and %+v, want %d missing", maxAge, got, counts, want)
		}
	}
}
