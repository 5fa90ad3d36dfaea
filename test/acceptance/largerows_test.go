package acceptance_test

import (
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	env "github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const largeRowsConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
slot: {snapshot: publish}
outboxes: [{table: public.outbox, kind: event}]
tables: [{table: public.docs, columns: [body]}]
`

// deployedMemory is the limit of the files in deploy/.
const deployedMemory = 256 << 20

func TestLargeRowsAreParkedAndRetriedWithinTheDeployedMemory(t *testing.T) {
	testkit.Long(t)
	s := &system{url: testkit.Postgres(t).PlainDatabase(t), nats: testkit.NATS(t), bin: testkit.Binary(t)}
	testkit.Exec(t, s.url, outboxTable+`; ALTER TABLE outbox ALTER payload TYPE text;
		CREATE TABLE docs (id int PRIMARY KEY, body text); ALTER TABLE docs REPLICA IDENTITY FULL;
		INSERT INTO docs VALUES (1, repeat('x', 70000000)), (2, repeat(chr(1), 15000000))`)
	config := testkit.ConfigText(t, largeRowsConfig, map[string]string{"PG": s.url, "NATS": s.nats.URL()})
	bridge := s.bin.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
	bridge.WaitReady(t, time.Minute)
	s.awaitParked(t, 2)
	testkit.Exec(t, s.url, `INSERT INTO docs VALUES (3, repeat(chr(1), 15000000)); UPDATE docs SET body = 'short' WHERE id > 1;
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'paid', repeat(chr(1), 15000000))`)
	for _, r := range s.awaitParked(t, 6) {
		if r.Table == "public.docs" && r.Parts > 0 {
			t.Errorf("%s %s is parked in %d parts", r.EventType, r.AggregateID, r.Parts)
		}
	}
	s.bin.Run(t, time.Minute, testkit.Call{Args: []string{"parked", "retry", "--all"}, Config: config})
	s.awaitParked(t, 2)
	testkit.Eventually(t, time.Minute, func() bool {
		return !slices.ContainsFunc(env.Parked(t, s.nats.URL(), "app"), func(r *parking.Row) bool { return r.Revision == r.Queue })
	}, "every row was retried")
	if peak := bridge.PeakMemory(t); peak > deployedMemory {
		t.Errorf("the bridge took %d MiB", peak>>20)
	}
}
