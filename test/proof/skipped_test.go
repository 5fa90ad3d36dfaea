package proof_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// neverSentBelow is the field of a boundary with which release 0.11.0 claims that the skipped rows have never had a message.
const neverSentBelow = "never_sent_below"

// storedBoundary returns the fields of the outbox's boundary, and its revision.
func (s *scene) storedBoundary() (fields map[string]json.RawMessage, revision uint64) {
	s.Helper()
	entry, err := s.conn.Get(s.Context(), parking.BoundaryKey("app", "public.outbox"))
	s.must(err)
	s.must(json.Unmarshal(entry.Data, &fields))
	return fields, entry.Seq
}

// claimNeverSent makes the boundary one of release 0.11.0.
func (s *scene) claimNeverSent() {
	s.Helper()
	fields, revision := s.storedBoundary()
	fields[neverSentBelow] = json.RawMessage(testkit.Value[string](s, s.url, "SELECT pg_current_xact_id()::text"))
	data, err := json.Marshal(fields)
	s.must(err)
	_, err = s.conn.Put(s.Context(), parking.BoundaryKey("app", "public.outbox"), data, revision)
	s.must(err)
}

// skippedScene has skipped two rows at its first start, and published a third.
func skippedScene(t *testing.T) *scene {
	t.Helper()
	s := newScene(t, withSlot, plainTable+insertSQL("ancient", old)+insertSQL("skipped", young))
	s.snapshot = "skip"
	s.runBridge()
	s.exec(insertSQL("first", young))
	s.runBridge()
	s.wantStored("first")
	return s
}

func (s *scene) purge() {
	s.Helper()
	s.readStream()
	s.must(s.stream().Purge(s.Context()))
}

// Nothing shows that a skipped row never had a message: polling, or half a copy, may have published it before the first start.
func TestRecoverRestoresSkippedRowsThatHadAMessage(t *testing.T) {
	t.Parallel()
	s := skippedScene(t)
	s.claimNeverSent()
	s.runBridge()

	s.exec("INSERT INTO outbox (id, aggregate_type) VALUES ('excluded', 'invoice')")
	s.purge()
	plan := s.plan(flags{onlyPlan: true})
	losses, checks := plan.Losses(&plan.State)
	s.wantCost(plan.Twice, 2, "")
	s.wantCost(losses, 1, "The incident may have cost that message too; --all publishes it")
	s.wantCost(checks, 1, "undo that change; --all then publishes it")

	s.recover(flags{})
	s.wantStored("skipped first")

	s.outboxes = strings.Replace(s.outboxes, "[order]", "[order, invoice]", 1)
	s.recover(flags{all: true})
	s.wantStored("ancient excluded")
}

func TestDismissLeavesOutSkippedRowsAndCountsThem(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := skippedScene(t)
	s.purge()
	s.exec(insertSQL("later", young))
	done := s.recover(flags{dismiss: true})
	s.wantStored("later")
	s.wantCost(done.Lost, 2, "--all can still publish them")

	s.recover(flags{all: true})
	s.wantStored("ancient skipped first")
}

// wantCost checks that one of some costs has a number of rows, and a text with some words.
func (s *scene) wantCost(costs []incident.Cost, rows int64, words string) {
	s.Helper()
	if !slices.ContainsFunc(costs, func(c incident.Cost) bool { return c.Rows == rows && strings.Contains(c.What, words) }) {
		s.Errorf("the plan has %+v, want %d rows with %q", costs, rows, words)
	}
}
