package testkit

import (
	"strings"
	"testing"
)

// missingRowsAlarm is what the bridge logs when its verification calls rows missing.
const missingRowsAlarm = "new rows were not found in the stream"

var forbidsAlarms bool

// ForbidFalseAlarms makes each bridge verify its work every second, and fails its test if it calls a row missing. It is for the TestMain
// of a suite in which no row is lost silently. It leaves out the programs of ProgramAt, because releases up to 0.5.0 refuse the setting.
func ForbidFalseAlarms() { forbidsAlarms = true }

// VerifiesOften reports whether ForbidFalseAlarms applies to the bridges of the program.
func (p *Program) VerifiesOften() bool { return forbidsAlarms && !p.foreign }

func wantNoAlarm(t testing.TB, log string) {
	for line := range strings.Lines(log) {
		if strings.Contains(line, missingRowsAlarm) {
			t.Errorf("the bridge has raised a false alarm, or has lost rows: %s", line)
		}
	}
}
