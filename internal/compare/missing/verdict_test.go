package missing

import "testing"

func TestVerdictOnARowWithoutAMessage(t *testing.T) {
	for _, c := range []struct {
		name   string
		known  facts
		chosen choice
		want   verdict
	}{
		{"a selected row is missing", facts{}, inWindow, asMissing},
		{"a selected row is missing even if it is unproven", facts{origin: unproven}, inWindow, asMissing},
		{"being parked comes before any other explanation", facts{parked: true, superseded: true, mayHaveExpired: true}, inWindow, asParked},
		{"being superseded comes before expiry", facts{superseded: true, mayHaveExpired: true}, inWindow, asSuperseded},
		{"a row at the edge is not missing", facts{mayHaveExpired: true}, inWindow, asExpired},
		{"a row of a gap that is not selected is left out", facts{}, onlyInGap, asLeftOut},
		{"a parked row of a gap is not left out", facts{parked: true}, onlyInGap, notCounted},
		{"a row from before the stream is not examined", facts{}, beforeStream, asNotExamined},
		{"an old row that is superseded needs no examination", facts{superseded: true}, beforeStream, notCounted},
		{"a row outside the window is not missing even if it is unsent", facts{origin: unsent}, notChosen, notCounted},
	} {
		if got := judge(c.known, c.chosen); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestWhichRowsStayInTheBoundary(t *testing.T) {
	for _, c := range []struct {
		name             string
		known            facts
		unsent, unproven bool
	}{
		{"a row that was sent does not", facts{origin: sent}, false, false},
		{"an unsent row does", facts{origin: unsent}, true, false},
		{"an unproven row does, even if it may have expired", facts{origin: unproven, mayHaveExpired: true}, false, true},
		{"a parked row does not", facts{origin: unsent, parked: true}, false, false},
		{"a superseded row does not", facts{origin: unproven, superseded: true}, false, false},
	} {
		if c.known.isUnsent() != c.unsent || c.known.isUnproven() != c.unproven {
			t.Errorf("%s: unsent is %t, unproven is %t", c.name, c.known.isUnsent(), c.known.isUnproven())
		}
	}
}
