package start

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// idleStarter returns a starter that has no servers and no outboxes.
func idleStarter() *Starter {
	return New(instance.NewResources(&source.Source{Config: &config.Config{}, Log: slog.New(slog.DiscardHandler)}))
}

func TestMain(m *testing.M) { testkit.Main(m) }

func TestANewSlotCopiesItsTablesIfChangesMayBeMissing(t *testing.T) {
	reading := changes.Reading{Tables: map[string]changes.Seen{"a": {OID: 1}, "b": {OID: 2}, "unfit": {OID: 3, Problem: "no key"}}}
	for _, tc := range []struct {
		mode                pipeline.StartMode
		snapshot            string
		lostHistory, copied bool
	}{
		{pipeline.ModeCreate, "skip", false, false},
		{pipeline.ModeCreate, "skip", true, true},
		{pipeline.ModeCopy, "publish", false, true},
		{pipeline.ModeReplay, "skip", false, true},
	} {
		s := idleStarter()
		s.config.Slot.Snapshot = tc.snapshot
		s.rememberEnd(&pipeline.Session{}, errorpolicy.ErrNoPublication)
		o := pipeline.Options{Mode: tc.mode, Created: &slot.Created{}}
		if err := s.planTables(t.Context(), nil, &o, &publish.Checkpoint{}, reading, tc.lostHistory); err != nil {
			t.Fatal(err)
		}

		if o.Tables.Skip || o.Tables.Dropped || len(o.Tables.Ledger.Ranges) != 2 {
			t.Errorf("%+v: got %+v", tc, o.Tables)
		}
		for _, name := range []string{"a", "b"} {
			if why := o.Tables.Ledger.Tables[name].Wanted; (why != "") != tc.copied {
				t.Errorf("%+v: the reason to copy %s is %q", tc, name, why)
			}
		}
	}
}

func TestOnlyTheSessionAfterAMissingPublicationLeavesChangesOut(t *testing.T) {
	s := idleStarter()
	s.walsender.PID = 7
	for _, tc := range []struct {
		end         error
		tables, all bool
	}{{errorpolicy.ErrNoPublication, true, true}, {slot.ErrChangesAbsent, true, false}, {errorpolicy.ErrShutdown, false, false}} {
		s.rememberEnd(&pipeline.Session{}, tc.end)
		if s.tablesAbsent != tc.tables || s.allAbsent != tc.all || s.walsender.PID != 7 {
			t.Errorf("after %v: without tables %t, without anything %t, walsender %v", tc.end, s.tablesAbsent, s.allAbsent, s.walsender)
		}
	}
}

func TestAnUnreadableOutboxGetsNoNewSlot(t *testing.T) {
	found := &findings{schemaErr: &event.SchemaError{}}
	for _, mode := range []pipeline.StartMode{pipeline.ModeResume, pipeline.ModeCreate, pipeline.ModeCopy, pipeline.ModeReplay} {
		if err := idleStarter().checkMode(t.Context(), mode, found); (err == nil) != (mode == pipeline.ModeResume) {
			t.Errorf("mode %d: got %v", mode, err)
		}
	}
}

func TestALostSlotIsReportedUnlessTheSourceHasAnotherOwner(t *testing.T) {
	for found, want := range map[error]bool{context.DeadlineExceeded: true, instance.ErrStartAgain: false, &slot.DriftError{}: false} {
		if err := idleStarter().moreSerious(found, &slot.LostError{}); (exitcode.Code(err) == exitcode.SlotLost) != want {
			t.Errorf("beside %v: got %v", found, err)
		}
	}
}

func TestAStartNoticesAnyWriteOfTheCheckpoint(t *testing.T) {
	versions := []*publish.Checkpoint{nil, {WrittenAt: time.Unix(1, 0)}, {WrittenAt: time.Unix(1, 1)}}
	for i, before := range versions {
		for j, now := range versions {
			if publish.SameWrite(now, before) != (i == j) {
				t.Errorf("versions %d and %d are misjudged", i, j)
			}
		}
	}
}
