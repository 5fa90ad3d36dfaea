package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// age returns a duration in its largest unit.
func age(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", max(0, int(d.Seconds())))
	case d < time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	default:
		return fmt.Sprintf("%dd", int(d.Hours()/24))
	}
}

// sentence returns a text with a capital letter and a full stop. It must not begin with a name.
func sentence(text string) string { return units.Capital(strings.TrimSuffix(text, ".")) + "." }

// printHowToListTables says where the names are that the output has left out, if it has.
func printHowToListTables(out *screen.Screen, names *units.Tables) {
	if names.Shortened {
		out.Say("With --json, this command lists each table.")
	}
}
