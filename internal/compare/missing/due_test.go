package missing_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const withDue = "ALTER TABLE outbox ADD due timestamptz, ADD published_at timestamptz DEFAULT now();"

func byDue(c *missing.Comparison) { c.Sides[0].Table.Due, c.Sides[0].Table.Marks = "due", true }

func TestRowsThatAreNotDueAreNeverMissing(t *testing.T) {
	s := newSetup(t, 5, jetstream.StreamConfig{})
	testkit.Exec(t, s.url, withDue+"UPDATE outbox SET due = 'infinity' WHERE id IN (2, 3); UPDATE outbox SET published_at = NULL WHERE id IN (3, 4)")
	s.putRows(1, 1)
	counts, findings := s.compare(func(c *missing.Comparison) { byDue(c); c.Window.All = true })
	if got := strings.Join(findings, ", "); got != "missing 5" || counts.NotDue != 1 || counts.Unpublished != 1 || counts.Excluded != 1 {
		t.Errorf("%s, %+v", got, counts)
	}

	counts, _ = s.compare(func(c *missing.Comparison) {
		byDue(c)
		c.Window.All = true
		c.Parked = func(_, key string) bool { return event.KeyID(key) == "3" }
	})
	if counts.Parked != 1 || counts.NotDue != 0 {
		t.Errorf("a parked row that was postponed is not counted as parked: %+v", counts)
	}
}

// The first message is of a row whose due time was past when it was written. Rows 1 and 2 were due last.
func TestStreamBeginsWhereItsFirstRowBecameDue(t *testing.T) {
	s := newSetup(t, 20, jetstream.StreamConfig{MaxMsgs: 10})
	testkit.Exec(t, s.url, withDue+`UPDATE outbox SET due = CASE WHEN id <= 2 THEN '2026-02-01' WHEN id = 11 THEN '2000-01-01' WHEN id <> 15 THEN created_at END`)
	s.putRows(3, 20, 15)
	last := message(1)
	last.Header.Del(event.HeaderPosition) // polling has none
	s.put(last)
	if counts, findings := s.compare(byDue); strings.Join(findings, ", ") != "missing 15, missing 2" || counts.Older != 8 {
		t.Errorf("%s, %+v", findings, counts)
	}
}

func TestLossConcernsOldRowsThatBecameDueInIt(t *testing.T) {
	s := newSetup(t, 3, jetstream.StreamConfig{})
	testkit.Exec(t, s.url, withDue+"UPDATE outbox SET due = '2026-03-01' WHERE id = 2")
	_, findings := s.compare(func(c *missing.Comparison) {
		byDue(c)
		c.Window.Recovery, c.Gap = true, &missing.Gap{Losses: map[string]missing.Loss{"OUT": {Since: createdAt(0).AddDate(0, 1, 0)}}}
	})
	if got := strings.Join(findings, ", "); got != "missing 2" {
		t.Error(got)
	}
}
