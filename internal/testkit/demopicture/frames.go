package main

import (
	"regexp"
	"slices"
	"strings"
)

// The demo erases its footer before each write, and then draws it again.
const erase = "\r\x1b[J"

var footer = regexp.MustCompile(`(?s)(\n\x1b\[2m─.*)\r\x1b\[\d+A$`)

// pause is how often the footer is drawn without new text before the screen counts as a frame.
const pause = 10

// frames returns the lines on the screen at the end of each pause, and at the end of the output.
func frames(output string) (all [][]string) {
	var text, below string
	idle := 0
	for write := range strings.SplitSeq(strings.ReplaceAll(output, "\r\n", "\n"), erase) {
		added := footer.ReplaceAllString(write, "")
		idle++
		if added != "" {
			if idle > pause {
				all = append(all, visible(text+below))
			}
			text += added
			idle = 0
		}
		if m := footer.FindStringSubmatch(write); m != nil {
			below = m[1]
		}
	}

	// The result comes first, for viewers that do not animate.
	return slices.Insert(all, 0, visible(strings.TrimSuffix(text, "\n")))
}

func visible(text string) []string {
	lines := strings.Split(text, "\n")
	return lines[max(0, len(lines)-rows):]
}
