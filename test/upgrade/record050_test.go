//go:build upgrade && record

package upgrade_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestRecordRelease050 writes the fixture with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease050'.
func TestRecordRelease050(t *testing.T) {
	released := release050.program(t, "tidegate")
	s := &installation{system: newSystem(t, "poll", idsConfig), kind: "poll"}
	publish := func(eventType, createdAt string) {
		bridge := s.run(released)
		s.exec(`INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, created_at)
			VALUES ('order', '1', $1, $2::text::timestamptz)`, eventType, createdAt)
		s.awaitTrue("SELECT count(*) = count(published_at) FROM serial_outbox")
		env.Stop(t, bridge)
	}
	s.exec(serialTable)
	publish("first", "2020-01-01 00:00:00.75Z")
	s.exec(roundCreatedAt)
	publish("second", "2020-02-01Z")
	s.save("ids", state{Streams: s.savedStreams()}, "serial_outbox")
}
