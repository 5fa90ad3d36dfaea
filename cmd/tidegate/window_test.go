package main

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func TestATimeIsReadAsToolsPrintIt(t *testing.T) {
	want := time.Date(2026, 3, 1, 12, 30, 0, 0, time.UTC)
	for _, text := range []string{
		"2026-03-01T12:30:00Z", "2026-03-01t12:30:00z", "2026-03-01T14:30+02:00", "2026-03-01 12:30:00+00", " 2026-03-01 07:30:00.000000-05 ",
		"2026-03-01 18:00:00+05:30", "2026-03-01 12:30:00.000 UTC", "2026-03-01 13:30:00 +0100", "2026-03-01 13:30:00 +0100 CET", "90m",
	} {
		if got, err := moment("since", text, want.Add(90*time.Minute)); err != nil || !got.Equal(want) {
			t.Errorf("%q is read as %v: %v", text, got, err)
		}
	}
	for text, advice := range map[string]string{
		"2026-03-01":              "--since 2026-03-01T00:00:00Z for UTC",
		"2026-03-01 12:30:00.25":  "--since 2026-03-01T12:30:00.25Z for UTC",
		"2026-03-01 12:30:00 IST": "with an offset",
		"2026-02-30 12:30:00+00":  "write a time as",
	} {
		if got, err := moment("since", text, want); !strings.Contains(exitcode.Hint(err), advice) {
			t.Errorf("%q is read as %v: %v, with the advice %q", text, got, err, exitcode.Hint(err))
		}
	}
}
