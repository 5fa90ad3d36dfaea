package doctor

import (
	"fmt"
	"io"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Print writes each finding that is not ok, with why it matters and how to fix it, and counts all findings. With passed, it writes
// those that are ok too; the plan of the first start it writes always. Checks that were skipped for the same reason share one line.
func Print(w io.Writer, all []Finding, passed bool) error {
	width, unmade, count := 0, map[string]int{}, map[Level]int{}
	var shown []Finding
	for _, f := range all {
		count[f.Level]++
		if f.Level == OK && !passed && f.Check != planCheck {
			continue
		}
		shown = append(shown, f)
		width = max(width, len(f.name()))
		if f.unmade() {
			unmade[f.Seen]++
		}
	}
	for _, f := range shown {
		name := f.name()
		if f.unmade() {
			switch n := unmade[f.Seen]; {
			case n == 0:
				continue
			case n > 1:
				name = fmt.Sprintf("%d checks", n)
			}
			unmade[f.Seen] = 0
		}
		if _, err := fmt.Fprintf(w, "%-7s  %-*s  %s\n", f.Level, width, name, inLine(f.Seen)); err != nil {
			return err
		}
		if f.Level == OK || f.unmade() {
			continue
		}
		if f.Why != "" {
			fmt.Fprintf(w, "         why: %s\n", f.Why)
		}
		for _, s := range f.Fix {
			const indent = "              "
			text := s.String()
			switch s.Kind {
			case NATSConf:
				text = strings.ReplaceAll(text, "\n", "\n"+indent)
			case SQL:
				text = pgquote.SetOff(text, indent)
			default:
				text = inLine(text)
			}
			fmt.Fprintf(w, "         fix: %s\n", text)
		}
	}
	if len(shown) > 0 {
		fmt.Fprintln(w)
	}
	late := ""
	if n := TimedOut(all); n > 0 {
		late = fmt.Sprintf(", of which %d timed out", n)
	}
	_, err := fmt.Fprintf(w, "%d ok, %d warn, %d fail, %d unknown%s\n", count[OK], count[Warn], count[Fail], count[Unknown], late)
	return err
}

func (f Finding) unmade() bool { return strings.HasPrefix(f.Seen, "not checked") }

func (f Finding) name() string {
	if f.Object == "" {
		return f.Check
	}
	return f.Check + " " + inLine(f.Object)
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
