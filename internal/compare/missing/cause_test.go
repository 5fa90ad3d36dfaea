package missing_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
)

// The sentences are copied from the releases that have stored them. They must not follow a change of the constants.
func TestCausesAreStoredAsReleasesHaveStoredThem(t *testing.T) {
	for _, c := range []struct {
		cause     missing.Cause
		stored    string
		fromMarks bool
	}{
		{missing.SlotLost, "the slot was lost or dropped", false}, // since 0.3.0
		{missing.SlotAhead, "the slot was ahead of the checkpoint", false},
		{missing.HistoryLost, "the slot and the checkpoint were lost", false},
		{missing.Altered, "the publication or a table was altered", false},
		{missing.Replaced, "the database was replaced", false},
		{missing.NATSLost, "NATS has lost messages or records", false},
		{missing.Restored, "PostgreSQL was probably restored", false}, // since 0.4.0
		{missing.MarksWithoutMessages, "rows are marked as published, but NATS has no record or message of this source", true},
		{missing.EventsWithoutRecords, "NATS has events of this source, but has lost the record of how many", true}, // since 0.6.0
		{missing.LastMarksWithoutMessages, "the last rows that are marked as published have no message: NATS was restored, or someone else has marked them", false},
		{missing.RecordDamaged, "the record of the gap was damaged", false},
		{missing.NotCompared, "the slot was replaced, and older rows are not compared yet", false},
	} {
		want := `{"why":"` + c.stored + `"}`
		if data, err := json.Marshal(missing.Gap{Why: c.cause}); string(data) != want {
			t.Errorf("stored as %s (%v), want %s", data, err, want)
		}
		var read missing.Gap
		if err := json.Unmarshal([]byte(want), &read); err != nil || read.Why != c.cause || read.Why.IsFromMarks() != c.fromMarks {
			t.Errorf("%s is read as %q (from marks: %t): %v", want, string(read.Why), read.Why.IsFromMarks(), err)
		}
	}
}

func TestCauseOfANewerReleaseIsPrintedAsItIsStored(t *testing.T) {
	gap := missing.Gap{Why: "something new has happened"}
	if text := gap.String(); !strings.Contains(text, "something new has happened") {
		t.Errorf("the gap is printed as %q", text)
	}
}
