package proof_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/incident"
)

// wantLost checks which rows are recorded as deleted before they were published.
func (s *scene) wantLost(table, want string) {
	s.Helper()
	record, err := s.records().ReadVerified(s.Context(), table)
	s.must(err)
	if got := strings.Join(record.Lost.IDs, " "); got != want || record.Lost.Rows != len(record.Lost.IDs) {
		s.Fatalf("the lost rows are %+v, want %q", record.Lost, want)
	}
}

func TestALossOutlivesItsRow(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+"INSERT INTO outbox (id, status) VALUES ('requeued', 'FAILED'), ('done', 'FAILED')")
	s.runBridge()
	s.insert("counted excluded late saved uncounted", young)
	s.wantMissing(s.verify(), "counted excluded late saved uncounted")
	s.exec("UPDATE outbox SET status = 'NEW'")
	s.countUnsent()

	s.store("app/public.outbox/late")
	s.exec("UPDATE outbox SET status = 'SENT' WHERE id = 'done'; UPDATE outbox SET aggregate_type = 'cart' WHERE id = 'excluded'")
	s.exec("DELETE FROM outbox WHERE id IN ('counted', 'late', 'requeued')")
	s.countUnsent()
	s.exec("DELETE FROM outbox WHERE id IN ('done', 'excluded')")
	s.countUnsent()
	s.wantLost("public.outbox", "counted requeued")

	s.exec("DELETE FROM outbox WHERE id = 'uncounted'")
	s.recover(flags{})
	s.wantStored("saved")
	s.exec("TRUNCATE outbox")
	s.runBridge()
	s.countUnsent()
	s.wantLost("public.outbox", "counted requeued uncounted")
	s.wantPlan(incident.RowsDeleted, 0, 0)

	s.recover(flags{dismiss: true})
	s.countUnsent()
	s.wantLost("public.outbox", "")

	// No bridge records this loss before it is dismissed.
	s.verify()
	s.insert("unrecorded", young)
	s.wantMissing(s.verify(), "unrecorded")
	s.exec("DELETE FROM outbox")
	s.recover(flags{dismiss: true})
	s.countUnsent()
	s.wantLost("public.outbox", "")
}

// A recovery that settles rows records the loss on its way. A dismissal does not rely on that.
func TestALossThatNobodyHasRecordedIsDismissed(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.runBridge()
	s.insert("dismissed reported", young)
	s.wantMissing(s.verify(), "dismissed reported")
	s.exec("DELETE FROM outbox")

	v, err := verify.New(s.config(), s.log())
	s.must(err)
	defer v.Close()
	s.must(v.DismissLost(s.Context(), map[string]int{"public.outbox": 1}))

	s.countUnsent()
	s.wantLost("public.outbox", "reported")
}

func TestRowsOfAnotherRelayAreNotMissingWhenTheirOutboxReturns(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+"CREATE TABLE other (LIKE outbox INCLUDING ALL)")
	other := fmt.Sprintf(outboxOf, "other")
	both := s.outboxes + ", " + other
	s.outboxes = both
	s.runBridge()
	s.insert("ours", young)
	s.runBridge()
	s.verify()

	s.outboxes = other
	s.runBridge()
	s.exec("ALTER PUBLICATION tidegate DROP TABLE outbox")
	s.insert("theirs", young)
	s.exec("UPDATE outbox SET status = 'SENT' WHERE id = 'theirs'")
	s.runBridge()
	s.exec("ALTER PUBLICATION tidegate ADD TABLE outbox")
	s.outboxes = both
	s.runBridge()
	s.insert("lost", young)
	s.wantMissing(s.verify(), "lost")
	s.recover(flags{})
	s.wantStored("ours lost")
}
