package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// general lists the checks whose advice applies to nearly every new set-up. Unless they fail, they get no more than a line.
var general = []string{"postgres-messages", "role-monitor", "nats-login", "stream-puback"}

// Print prints the verdict, and each finding that needs the user, with why it matters and how to fix it. With everything, it prints all findings
// in full. Checks that were skipped for the same reason share one line.
func Print(out *screen.Screen, all []Finding, everything bool) {
	count, unmade := map[Level]int{}, map[string]int{}
	for _, f := range all {
		count[f.Level]++
		if f.unmade {
			unmade[f.Seen]++
		}
	}
	printVerdict(out, all, count)
	shown := slices.DeleteFunc(slices.Clone(all), func(f Finding) bool {
		return !everything && (f.Level == OK && !f.notable || f.Level == Unknown && f.isGeneral())
	})
	if len(shown) > 0 {
		out.Break()
	}
	for _, f := range shown {
		name := f.name()
		if f.unmade {
			switch n := unmade[f.Seen]; {
			case n == 0:
				continue
			case n > 1:
				name = fmt.Sprintf("%d checks", n)
			}
			unmade[f.Seen] = 0
		}
		tone := map[Level]screen.Tone{OK: screen.Good, Warn: screen.Doubtful, Fail: screen.Bad}[f.Level]
		out.Labelled(tone, fmt.Sprintf("%-9s", f.Level), name+"  "+screen.Cause(f.Seen))
		if f.Level != OK && !f.unmade && (everything || !f.isGeneral()) {
			f.printFix(out)
		}
	}
	more := ""
	if n := TimedOut(all); n > 0 {
		more = fmt.Sprintf("; %d timed out", n)
	} else if !everything {
		more = "; --all shows every check, and every fix"
	}
	out.Say("%d ok, %d warn, %d fail, %d unknown%s", count[OK], count[Warn], count[Fail], count[Unknown], more)
}

func printVerdict(out *screen.Screen, all []Finding, count map[Level]int) {
	can := "The bridge can run."
	if BridgeRuns(all) {
		can = "The bridge is running."
	}
	switch {
	case count[Fail] == 1:
		out.Verdict(screen.Bad, "", "A check has failed. Fix it before you rely on the bridge.")
	case count[Fail] > 1:
		out.Verdict(screen.Bad, "", fmt.Sprintf("%d checks have failed. Fix them before you rely on the bridge.", count[Fail]))
	case TimedOut(all) > 0:
		out.Verdict(screen.Bad, "", "A server did not answer in time, so it is not known whether the bridge can run.")
	case count[Warn] > 0:
		out.Verdict(screen.Good, "", can+" The warnings do not stop it, but matter in production.")
	default:
		out.Verdict(screen.Good, "", can)
	}
}

// BridgeRuns reports whether the checks have seen a bridge that holds the slot.
func BridgeRuns(all []Finding) bool {
	return slices.ContainsFunc(all, func(f Finding) bool { return f.bridgeRuns })
}

func (f Finding) printFix(out *screen.Screen) {
	const indent = "              "
	if f.Why != "" {
		out.Labelled(screen.Plain, "         why: ", f.Why)
	}
	for _, s := range f.Fix {
		text := s.String()
		switch s.Kind {
		case NATSConf:
			text = strings.ReplaceAll(text, "\n", "\n"+indent)
		case SQL:
			text = pgquote.SetOff(text, indent)
		default:
			text = screen.InLine(text)
		}
		out.Exact(screen.Plain, "         fix: ", text)
	}
	if f.Caution != "" {
		out.Labelled(screen.Plain, "     caution: ", f.Caution)
	}
}

func (f Finding) isGeneral() bool {
	return slices.Contains(general, f.Check) && !f.TimedOut && !f.unmade && (f.Level == Unknown || f.Level == Warn && f.Object == "")
}

func (f Finding) name() string {
	if f.Object == "" {
		return f.Check
	}
	return f.Check + " " + f.Object
}

// String returns the step with the place where it is carried out.
func (s Step) String() string {
	switch s.Kind {
	case SQL:
		return s.Text + ";"
	case Config:
		return "in the configuration: " + s.Text
	case HBA:
		return "in pg_hba.conf: " + s.Text
	case NATSConf:
		return "in nats-server's configuration: " + s.Text
	case Restart, NATS, Command, Do:
	}
	return s.Text
}
