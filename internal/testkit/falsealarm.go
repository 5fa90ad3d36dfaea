package testkit

import (
	"strings"
	"testing"
)

// forbiddenAlarm is the message that no bridge may log, or "".
var forbiddenAlarm string

// ForbidFalseAlarms makes each bridge verify its work every second, and fails its test if it logs alarm. Pass selfcheck.MissingRowsWarning,
// which this package cannot import. It is for the TestMain of a suite in which no row is lost silently. The programs of ProgramAt keep
// their interval, because they may not know the setting.
func ForbidFalseAlarms(alarm string) { forbiddenAlarm = alarm }

// VerifiesOften reports whether ForbidFalseAlarms makes the bridges of the program verify every second.
func (p *Program) VerifiesOften() bool { return forbiddenAlarm != "" && !p.foreign }

func wantNoAlarm(t testing.TB, log string) {
	for line := range strings.Lines(log) {
		if strings.Contains(line, forbiddenAlarm) {
			t.Errorf("the bridge has raised a false alarm, or has lost rows: %s", line)
		}
	}
}
