package upgrade_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// These tests open what release 0.11.0 has added to format 3. record0110_test.go writes the fixtures.

var (
	pollMappingRecord = record{"tidegate_parked", "poll." + source + ".mapping.*"}
	publishingRecord  = record{"tidegate_parked", "request." + source + ".publish"}
)

const allMarked = "SELECT count(published_at) = count(*) FROM serial_outbox"

// This boundary also has the field never_sent_below.
func TestRowThatRelease0110HasSkippedIsNotMissing(t *testing.T) {
	t.Parallel()
	checkSkippedRowIsNotMissing(t, "never-sent")
}

// The mark is dropped and added again while no bridge runs. Only the mapping record shows that the pending row was published.
func TestMarkThatRelease0110HasSeenIsMissed(t *testing.T) {
	t.Parallel()
	s := restorePolled(t, "mark")
	var mapping struct{ Mark map[string]any }
	s.read(pollMappingRecord, &mapping)
	mapping.Mark["table"] = testkit.Value[int](t, s.url, "SELECT 'serial_outbox'::regclass::oid::bigint")
	s.setField(pollMappingRecord, "mark", mapping.Mark)

	s.exec("ALTER TABLE serial_outbox DROP published_at, ADD published_at timestamptz")
	s.awaitDuplicateWindow()
	s.start(testkit.Binary(t), "run").WaitLog(t, timeout, `"msg":"outbox is stopped"`)
	s.awaitEventTypes("1", "marked")
}

// The release's verify --repair has requested a row that the stream lacks, and was killed before a bridge answered.
func TestRepairThatRelease0110HasRequestedIsCarriedOut(t *testing.T) {
	t.Parallel()
	s := restorePolled(t, "compared")
	var request parking.Request
	s.read(publishingRecord, &request)
	if end := request.Compared; end == nil || end.Seq != 2 || end.StoredAt.IsZero() {
		t.Errorf("the end of the compared stream is read as %+v, want its second message", end)
	}

	s.awaitDuplicateWindow()
	today := testkit.Binary(t)
	s.start(today, "run")
	s.awaitEventTypes("1", "first last lost")
	s.command(today, "verify", "--all")
}

// restorePolled restores a fixture in which serial_outbox was polled by an instance that has long ended.
func restorePolled(t *testing.T, name string) *system {
	t.Helper()
	s := newSystem(t, "poll", fixtureConfig)
	s.exec(serialTable)
	s.restoreRows(s.restoreStreams(name))
	s.setOwnerSeen("poll", longAgo)
	return s
}
