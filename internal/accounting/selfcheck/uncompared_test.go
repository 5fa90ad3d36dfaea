package selfcheck_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// The bridge runs its own rounds here, because only it knows what it has stored.
func TestTheBridgeSaysHowManyRowsItHasNotCompared(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	config := strings.Replace(env.Config, "stream: OUTBOX}]", "stream: OUTBOX, only: {aggregate_type: [order]}}]\nslot: {verify_interval: 1s, snapshot: publish}", 1)
	const setup = "ALTER TABLE outbox DROP seq"
	c := &checked{System: env.New(t, env.Options{Config: config, Setup: setup}), t: t}
	c.parking = env.NewParking(t, c.URL, c.NATS)
	c.parking.SetMaxMsgSize(2000)
	c.bridge = c.Start(t)
	shown := func() records.Verification {
		var status struct{ Verified []records.Verification }
		_, body := c.bridge.Get(t, "/status")
		c.must(json.Unmarshal([]byte(body), &status))
		return append(status.Verified, records.Verification{})[0]
	}
	awaitRounds := func(rounds int) {
		for range rounds {
			before := shown().UpTo
			testkit.Eventually(t, timeout, func() bool {
				c.exec(insertSQL("order", "steady", 20))
				return shown().UpTo.After(before)
			}, "a round finds new rows")
		}
	}
	dated := func(rows int, offset string) string {
		return fmt.Sprintf(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at)
			SELECT 'order', 'dated', 'Made', now() + interval '%s' FROM generate_series(1, %d);`, offset, rows)
	}

	awaitRounds(1)
	c.exec(insertSQL("other", "filtered", 4) + dated(2, "1 hour"))
	c.parking.Insert("large", 1, 3000)
	c.parking.WantStates("parked 1")
	c.parking.SetMaxMsgSize(-1)
	c.parking.Resolve(parking.Retry, c.parking.Rows())
	c.parking.WantStates("")
	awaitRounds(3)
	if _, metrics := c.bridge.Get(t, "/metrics"); shown().NotCompared != 0 || strings.Contains(metrics, "tidegate_unverified_rows_total") {
		t.Fatalf("a false alarm: %v", shown())
	}

	c.exec(dated(7, "-1 hour"))
	awaitRounds(3)
	if n := c.bridge.Metric(t, "tidegate_unverified_rows_total"); n != 7 {
		t.Fatalf("the metric is %v, want 7: %v", n, shown())
	}

	c.bridge.Kill(t)
	c.exec(insertSQL("order", "backlog", 50))
	c.bridge = c.Start(t)
	awaitRounds(2)
	if out := command(t, c.System, nil, "status"); !strings.Contains(out, "at least 7 were not compared") {
		t.Errorf("status says:\n%s", out)
	}
}

func TestTheRecordAndTheLogSayWhatIsNotVerified(t *testing.T) {
	t.Parallel()
	c := start(t, "")
	var log strings.Builder
	c.round.Source.Log = slog.New(slog.NewTextHandler(&log, nil))

	// No round sees these rows, as if they were deleted at once.
	for seq := range uint64(2) {
		c.round.Tally.Stored("public.outbox", &event.Event{XID: 1 << 20}, seq+1)
		c.verify()
	}
	if got := c.verify().Uncompared.Rows; got != 2 || strings.Count(log.String(), "were not compared") != 1 {
		t.Errorf("%d rows of 2 count as not compared; the log is:\n%s", got, &log)
	}

	c.exec("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
	c.verify()
	c.verify()
	if strings.Count(log.String(), "no longer verified") != 1 || !strings.Contains(log.String(), "reason="+records.VerifyNoSelect) {
		t.Errorf("the log is:\n%s", &log)
	}
}
