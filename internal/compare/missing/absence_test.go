package missing

import "testing"

func TestVerdictOnARowWithoutAMessage(t *testing.T) {
	for _, c := range []struct {
		name   string
		known  absence
		chosen choice
		want   category
	}{
		{"an expected row is missing", absence{}, inWindow, asMissing},
		{"an expected row is missing even if it is unproven", absence{origin: unproven}, inWindow, asMissing},
		{"being parked comes before any other explanation", absence{parked: true, superseded: true, mayHaveExpired: true}, inWindow, asParked},
		{"being superseded comes before expiry", absence{superseded: true, mayHaveExpired: true}, inWindow, asSuperseded},
		{"a row at the edge is not missing", absence{mayHaveExpired: true}, inWindow, asExpired},
		{"a row of a gap that is not expected is left out", absence{}, onlyInGap, asLeftOut},
		{"a parked row of a gap is not left out", absence{parked: true}, onlyInGap, notCounted},
		{"a row from before the stream is not examined", absence{}, beforeStream, asNotExamined},
		{"an old row that is superseded needs no examination", absence{superseded: true}, beforeStream, notCounted},
		{"a row outside the window is not missing even if it is unsent", absence{origin: unsent}, notChosen, notCounted},
	} {
		if got := categoryOf(c.known, c.chosen); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestWhichRowsStayInTheBoundary(t *testing.T) {
	for _, c := range []struct {
		name             string
		known            absence
		unsent, unproven bool
	}{
		{"a row that was sent does not", absence{origin: sent}, false, false},
		{"an unsent row does", absence{origin: unsent}, true, false},
		{"an unproven row does, even if it may have expired", absence{origin: unproven, mayHaveExpired: true}, false, true},
		{"a parked row does not", absence{origin: unsent, parked: true}, false, false},
		{"a superseded row does not", absence{origin: unproven, superseded: true}, false, false},
	} {
		if c.known.isUnsent() != c.unsent || c.known.isUnproven() != c.unproven {
			t.Errorf("%s: unsent is %t, unproven is %t", c.name, c.known.isUnsent(), c.known.isUnproven())
		}
	}
}
