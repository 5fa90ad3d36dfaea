package proof_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// repairAsIs repairs without waiting for a bridge to confirm the slot.
func (s *scene) repairAsIs(window missing.Window) error {
	s.Helper()
	return s.repairWith(s.config(), verify.Options{Window: window})
}

func (s *scene) repairWith(cfg *config.Config, o verify.Options) error {
	s.Helper()
	v, err := verify.New(cfg, s.log())
	s.must(err)
	defer v.Close()

	o.Timeout, o.AsIs = testkit.Patience(timeout), true
	repaired, err := v.Repair(s.Context(), repair.Chosen, verify.RepairOptions{Options: o, Late: event.LateRepair})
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

		if kind == polling {
			inprocess.AcceptAll(t, s.config(), "another relay")
		}
		s.insert("first", young)
		s.runBridge()
		s.must(s.repairAsIs(missing.Window{}))
		s.wantStored("first")

		s.exec("CREATE TABLE added (LIKE outbox INCLUDING ALL); INSERT INTO added (id, status) VALUES ('sent-too', 'SENT')")
		s.outboxes += ", " + fmt.Sprintf(outboxOf, "added")
		s.wantRepairRefused(missing.Window{})
	})
}

// The first start takes over each row that is not pending, also if no value is configured as done.
func TestARepairPublishesNoRowInAThirdStateBeforeTheFirstStart(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("failed", young)+"UPDATE outbox SET status = 'FAILED';")
	s.wantRepairRefused(missing.Window{})

	s.exec("UPDATE outbox SET status = 'SENT'")
	s.outboxes = strings.Replace(s.outboxes, ", done: SENT", "", 1)
	s.wantRepairRefused(missing.Window{})
}

func TestAnOutboxBeforeItsFirstStartDoesNotStopTheRepairOfOthers(t *testing.T) {
	t.Parallel()
	forBothKinds(t, func(t *testing.T, kind string) {
		s := newScene(t, kind, plainTable+insertSQL("first", young))
		s.runBridge()
		s.wantStored("first")
		s.exec(insertSQL("lost", young) + "UPDATE outbox SET status = 'SENT'")
		s.exec("CREATE TABLE added (LIKE outbox INCLUDING ALL); INSERT INTO added (id, status) VALUES ('sent', 'SENT')")
		if kind == withSlot {
			s.exec("ALTER PUBLICATION tidegate ADD TABLE added")
			s.passOver()
		}
		s.outboxes = fmt.Sprintf(outboxOf, "added") + ", " + s.outboxes

		var failures verify.Failures
		s.must(s.repairWith(s.config(), verify.Options{Failures: &failures}))
		if len(failures.All) != 1 || failures.All[0].Table != "public.added" || exitcode.Code(failures.All[0].Err) != exitcode.Found {
			t.Errorf("the repair has left out %v", failures.All)
		}
		s.wantStored("lost")
	})
}

func TestAnUnreadRecordIsNoProofOfAFirstStart(t *testing.T) {
	t.Parallel()
	s := newScene(t, polling, plainTable+insertSQL("sent", young)+"UPDATE outbox SET status = 'SENT';")
	cfg := s.config()
	proxy, through := testkit.ProxyURL(t, cfg.NATS.URL)
	cfg.NATS.URL = through
	key := []byte(parking.MappingKey("app", "public.outbox"))
	var toFault atomic.Int64 // reads of the record until one fails
	proxy.BeforeSending(func(request []byte) {
		if at := bytes.Index(request, key); at >= 0 && toFault.Add(-1) == 0 {
			request[at] = '"' // the server refuses this request, which is no longer JSON
		}
	})

	for nth := int64(1); ; nth++ {
		toFault.Store(nth)
		err := s.repairWith(cfg, verify.Options{})
		s.wantStored("")
		if nth > 1 && toFault.Load() > 0 { // each read has failed once
			return
		}
		if exitcode.Code(err) != exitcode.NATS {
			t.Fatalf("read %d has failed, and the repair has ended with %v", nth, err)
		}
	}
}

func TestARepairBeforeTheFirstStartPublishesTheRowsThatItsWindowAsksFor(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for status, window := range map[string]missing.Window{"NEW": {All: true}, "SENT": {FromID: "wanted"}} {
		t.Run(status, func(t *testing.T) {
			t.Parallel()
			s := newScene(t, withSlot, plainTable+insertSQL("wanted", young)+"UPDATE outbox SET status = '"+status+"'")
			s.snapshot = "skip"
			s.must(s.repairAsIs(window))
			s.wantStored("wanted")
		})
	}
}

// Without a checkpoint, a source looks unstarted. But the rows that follow its first message were not skipped.
func TestARepairWithoutACheckpointPublishesTheRowsAfterTheFirstMessage(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("skipped", old))
	s.snapshot = "skip"
	s.runBridge()
	s.insert("first", young)
	s.runBridge()
	s.wantStored("first")

	s.insert("lost", "now() + interval '1 hour'") // clearly after the stream's beginning
	s.exec("SELECT pg_drop_replication_slot('tidegate')")
	s.must(s.js.DeleteKeyValue(t.Context(), publish.Bucket))

	s.exec("CREATE TABLE kept AS SELECT * FROM outbox WHERE id = 'first'; DELETE FROM outbox WHERE id = 'first'")
	s.wantRepairRefused(missing.Window{}) // a message without its row separates nothing

	s.exec("INSERT INTO outbox TABLE kept")
	s.must(s.repairAsIs(missing.Window{}))
	s.wantStored("lost")
}
