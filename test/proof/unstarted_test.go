package proof_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// repairAsIs repairs without waiting for a bridge to confirm the slot.
func (s *scene) repairAsIs(window missing.Window) error {
	s.Helper()
	v, err := verify.New(s.config(), s.log())
	s.must(err)
	defer v.Close()

	o := verify.RepairOptions{Late: event.LateRepair}
	o.Window, o.Timeout, o.AsIs = window, testkit.Patience(timeout), true
	repaired, err := v.Repair(s.Context(), o)
	if err != nil {
		return err
	}
	return repaired.Close()
}

func (s *scene) wantRepairRefused(window missing.Window) {
	s.Helper()
	err := s.repairAsIs(window)
	s.wantStored("")
	if exitcode.Code(err) != exitcode.Found || !strings.Contains(exitcode.Hint(err), "tidegate run") {
		s.Fatalf("the repair has ended with %v, and advises %q", err, exitcode.Hint(err))
	}
}

// A first start creates the slot, and only then records which rows it skips. A repair may compare before either step.
func TestARepairPublishesNoRowThatTheFirstStartIsYetToSkip(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("skipped", young))
	s.snapshot = "skip"
	s.wantRepairRefused(missing.Window{})

	s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root = true)")
	s.exec("SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")
	s.wantRepairRefused(missing.Window{})

	s.runBridge()
	s.must(s.repairAsIs(missing.Window{}))
	s.wantStored("")
}

func TestARepairRepeatsNoRowOfAnotherRelayBeforeTheFirstStart(t *testing.T) {
	t.Parallel()
	forBothKinds(t, func(t *testing.T, kind string) {
		s := newScene(t, kind, plainTable+insertSQL("sent", young)+"UPDATE outbox SET status = 'SENT';")
		s.wantRepairRefused(missing.Window{})
		s.wantRepairRefused(missing.Window{All: true})

		s.insert("first", young)
		s.runBridge()
		s.must(s.repairAsIs(missing.Window{}))
		s.wantStored("first")

		s.exec("CREATE TABLE added (LIKE outbox INCLUDING ALL); INSERT INTO added (id, status) VALUES ('sent-too', 'SENT')")
		s.outboxes += ", " + fmt.Sprintf(outboxOf, "added")
		s.wantRepairRefused(missing.Window{})
	})
}

func TestARepairBeforeTheFirstStartPublishesTheRowsThatItsWindowAsksFor(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, c := range []struct {
		status string
		window missing.Window
	}{{"NEW", missing.Window{All: true}}, {"SENT", missing.Window{FromID: "wanted"}}} {
		s := newScene(t, withSlot, plainTable+insertSQL("wanted", young)+"UPDATE outbox SET status = '"+c.status+"'")
		s.snapshot = "skip"
		s.must(s.repairAsIs(c.window))
		s.wantStored("wanted")
	}
}
