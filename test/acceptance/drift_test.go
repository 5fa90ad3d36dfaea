package acceptance_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestPublicationAlteredWhileTheBridgeWasDownIsDetected alters the publication and changes it back while no bridge runs.
func TestPublicationAlteredWhileTheBridgeWasDownIsDetected(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := sharedSystem(t)
	publication := s.slot(t)
	p := s.start(t)
	s.insert(t, 3)
	s.awaitStored(t, 20*time.Second)
	p.Kill(t)
	// Harmless changes do not stop the next start.
	testkit.Exec(t, s.url, "ALTER TABLE outbox ADD COLUMN more text; CREATE INDEX ON outbox (aggregate_id)")
	testkit.Exec(t, s.url, "VACUUM FULL outbox")
	p = s.start(t)
	s.insert(t, 3)
	s.awaitStored(t, 20*time.Second)
	p.Kill(t)
	testkit.Exec(t, s.url, "ALTER PUBLICATION "+publication+" SET (publish = 'update')")
	s.insert(t, 2)
	testkit.Exec(t, s.url, "ALTER PUBLICATION "+publication+" SET (publish = 'insert')")
	drift := refusal{exitcode.Drift, []string{"publication " + publication, "it was altered", "public.outbox committed between"}, "tidegate recover"}
	s.wantRefusal(t, nil, drift)
	s.wantRefusal(t, nil, drift) // as after a restart by a supervisor
	run := func(args ...string) int {
		code, output := s.bin.Run(t, 30*time.Second, testkit.Call{Args: append([]string{"accept"}, args...), Config: s.config})
		if !contains(output, "found: check publication "+publication+": it was altered") || !contains(output, "lost: ") {
			t.Errorf("accept does not list what will be missing: %s", output)
		}
		return code
	}
	if code := run(); code != exitcode.Found {
		t.Fatalf("accept ended with %d", code)
	}
	if code := run("--yes"); code != exitcode.OK {
		t.Fatalf("accept --yes ended with %d", code)
	}
	p = s.start(t)
	s.insert(t, 4)
	testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) == 10 }, "the rows written since are stored")
	stop(t, p)
	if report := s.compare(t); report.Committed != 12 || report.Missing != 2 || report.Duplicate+report.Extra+report.OutOfOrder != 0 {
		t.Fatalf("the two rows that were left out must be all that is missing: %s", report)
	}
}
