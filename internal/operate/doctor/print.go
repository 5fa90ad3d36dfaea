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

// Print prints the verdict, and each finding that needs the user, with why it matters and its best fix. With everything, it also prints
// the routine findings, the fixes of general and of ok ones, and alternatives. Checks that were skipped, or have timed out, for the same reason share one line.
// Without everything, so do the tables that have the same finding.
func Print(out *screen.Screen, all []Finding, everything bool) {
	count := map[Level]int{}
	for _, f := range all {
		count[f.Level]++
	}
	printVerdict(out, all, count)

	shown := all
	if !everything {
		shown = slices.DeleteFunc(slices.Clone(all), Finding.isRoutine)
		shown = mergeAlike(shown)
	}
	if len(shown) > 0 {
		out.Break()
	}
	var advised []Finding
	for _, f := range mergeUnchecked(shown) {
		tone := map[Level]screen.Tone{OK: screen.Good, Warn: screen.Doubtful, Fail: screen.Bad}[f.Level]
		out.Labelled(tone, fmt.Sprintf("%-9s", f.Level), f.name()+"  "+screen.Cause(f.Seen))

		hasAdvice := !f.skipped && (f.Level != OK || len(f.Fix) > 0)
		canWait := f.Level == OK || f.isGeneral()
		if !hasAdvice || canWait && !everything {
			continue
		}

		if same := slices.IndexFunc(advised, f.hasSameFix); same >= 0 && !everything {
			out.Labelled(screen.Plain, "         see: ", "the fix of "+advised[same].name()+", above")
			continue
		}
		f.printFix(out, everything)
		advised = append(advised, f)
	}

	if slices.ContainsFunc(advised, Finding.beginsWithSQL) {
		out.Say("Unless a fix names a role, run its SQL as the owner of what it changes.")
	}

	more := ""
	if n := TimedOut(all); n > 0 {
		more = fmt.Sprintf("; %d timed out", n)
	} else if !everything {
		more = "; --all shows every check, and every fix"
	}
	out.Say("%d ok, %d warn, %d fail, %d unknown%s", count[OK], count[Warn], count[Fail], count[Unknown], more)
}

func (f Finding) beginsWithSQL() bool { return len(f.Fix) > 0 && f.Fix[0].Kind == SQL }

// hasSameFix reports whether two findings have the same fix of several steps. One step is no longer than a reference to it.
func (f Finding) hasSameFix(other Finding) bool {
	return len(f.bestFix()) > 1 && slices.Equal(f.Fix, other.Fix)
}

// mergeUnchecked keeps only the first of the checks that were skipped or have timed out for the same reason, and names it after their number.
func mergeUnchecked(all []Finding) (merged []Finding) {
	byReason := map[string]int{}
	for _, f := range all {
		if f.skipped || f.TimedOut {
			byReason[f.Seen]++
		}
	}

	for _, f := range all {
		if !f.skipped && !f.TimedOut {
			merged = append(merged, f)
			continue
		}

		n, isFirst := byReason[f.Seen]
		if !isFirst {
			continue
		}
		delete(byReason, f.Seen)
		if n > 1 {
			f.Check, f.Object = fmt.Sprintf("%d checks", n), ""
		}
		merged = append(merged, f)
	}
	return merged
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
	case slices.ContainsFunc(all, Finding.isUnanswered):
		out.Verdict(screen.Bad, "", "A server did not answer in time, so it is not known whether the bridge can run.")
	case TimedOut(all) > 0:
		out.Verdict(screen.Bad, "", "A table is locked, so not all checks could be made.")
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

// The labels of a step's first line, and of its further lines.
const (
	fixLabel  = "         fix: "
	fixIndent = "              "
)

func (f Finding) printFix(out *screen.Screen, withAsides bool) {
	steps, caution := f.bestFix(), f.bestCaution
	if withAsides {
		steps, caution = f.Fix, f.Caution
	}

	if f.Why != "" {
		out.Labelled(screen.Plain, "         why: ", f.Why)
	}
	for _, s := range steps {
		s.print(out)
	}
	if caution != "" {
		out.Labelled(screen.Plain, "     caution: ", caution)
	}
}

func (s Step) print(out *screen.Screen) {
	switch {
	case s.Kind == SQL:
		out.Code(fixLabel, pgquote.Lines(s.String(), out.IsTerminal()))
	case s.sql != "": // it gets no label, so that a script which runs the fixes leaves it alone
		out.Instruction(fixLabel, s.sentence)
		out.Code(fixIndent, pgquote.Lines(s.sql, out.IsTerminal()))
	case s.Kind == Do || s.Kind == Restart:
		out.Instruction(fixLabel, s.Text)
	case s.Kind == NATSConf:
		out.Exact(screen.Plain, fixLabel, strings.ReplaceAll(s.String(), "\n", "\n"+fixIndent))
	default:
		out.Exact(screen.Plain, fixLabel, screen.InLine(s.String()))
	}
}

// isRoutine reports whether a finding is printed only with everything else.
func (f Finding) isRoutine() bool {
	if f.Level == OK {
		return !f.notable
	}
	return f.Level == Unknown && f.isGeneral()
}

// isGeneral reports whether a finding is advice that nearly every new set-up gets.
func (f Finding) isGeneral() bool {
	if !slices.Contains(general, f.Check) || f.TimedOut || f.skipped {
		return false
	}
	if f.Level == Warn {
		return f.Object == "" // a warning about one table or stream is particular to this set-up
	}
	return f.Level == Unknown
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
