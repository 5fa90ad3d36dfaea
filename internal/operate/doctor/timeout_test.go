package doctor_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestLockedOutboxEndsWithExitCode3(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "locked", pg.PlainDatabase(t))
	run := func(args ...string) (int, string) {
		return testkit.Binary(s).Run(s, time.Minute, testkit.Call{Args: args, Config: s.text()})
	}
	if code, output := run("doctor", "--all"); code != 0 || !strings.Contains(output, "could not check sync_interval") || strings.Contains(output, "timed out") {
		t.Fatalf("without a lock, exit code %d: %s", code, output)
	}
	s.openTransaction("LOCK TABLE outbox")
	if code, output := run("doctor"); code != 3 || !strings.Contains(output, " 0 fail, ") || !strings.Contains(output, " timed out\nNext: find out why") {
		t.Errorf("with a lock, exit code %d: %s", code, output)
	}
}

func TestCountThatIsGivenUpIsNoTimeout(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "slow", pg.PlainDatabase(t))
	// To compare a value of this type takes as long as to read a large table.
	s.exec(`CREATE TYPE state AS ENUM ('new'); ALTER TABLE outbox ADD queue state DEFAULT 'new';
		CREATE FUNCTION slowly(state) RETURNS text LANGUAGE sql AS $$ SELECT 'new' FROM pg_sleep(10) $$;
		CREATE CAST (state AS text) WITH FUNCTION slowly(state);
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('a', '1', 'e')`)
	s.set("outboxes[0].subject", "slow.{column:queue}")
	s.set("slot.snapshot", "publish")
	all := s.runDoctor()
	givenUp := slices.ContainsFunc(all, func(f doctor.Finding) bool { return strings.Contains(f.Seen, "in the time allowed") })
	if !givenUp || doctor.TimedOut(all)+doctor.Failed(all) > 0 {
		t.Errorf("%+v", all)
	}
}

func TestLeadingPlaceholderNamesTheMissingKey(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "wild", pg.PlainDatabase(t))
	s.set("outboxes[0].subject", "{aggregate_type}.{aggregate_id}")
	code, output := testkit.Binary(s).Run(s, time.Minute, testkit.Call{Args: []string{"doctor"}, Config: s.text()})
	if code != 3 || !strings.Contains(output, "streams[].subjects is not set") || !strings.Contains(output, "doubtful configuration value") {
		t.Errorf("exit code %d: %s", code, output)
	}
}
