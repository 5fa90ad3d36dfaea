package maintain_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestLostRowsStayIfTooManyAreUncompared(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	config := strings.NewReplacer(
		"stream: OUTBOX}]", "stream: OUTBOX, only: {aggregate_type: [order]}}]",
		"duplicate_window: 2s", "duplicate_window: 2s, max_age: 0",
	).Replace(env.Config) + "slot: {verify_interval: 1h, snapshot: publish}\nretention: {keep: 1h, batch: 50000}\n"
	const published = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) VALUES ('order', '1', 'made', now() - '4 days'::interval)"
	s := env.New(t, env.Options{Config: config, Setup: published})
	s.Start(t)
	s.AwaitConfirmed(t, time.Minute)

	// The bridge passes over these rows, because it sees only their inserts.
	const lost = missing.MostKeys + 5
	testkit.Exec(t, s.URL, insertOld, lost)
	testkit.Exec(t, s.URL, "UPDATE outbox SET aggregate_type = 'order' WHERE aggregate_type = 'old'")
	s.AwaitConfirmed(t, time.Minute)

	r := run(t, maintainer(t, s))
	if r.Deleted != 1 || len(r.KeptRows) != 1 || r.KeptRows[0].Rows != lost {
		t.Errorf("deleted %d rows and kept %+v; want 1 deleted and %d kept", r.Deleted, r.KeptRows, lost)
	}
}
