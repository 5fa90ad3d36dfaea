package main

import (
	"regexp"
	"slices"
	"strings"
)

// The demo erases its footer before each write, and then draws it again.
const erase = "\r\x1b[J"

var footer = regexp.MustCompile(`(?s)(\n\x1b\[2m─.*)\r\x1b\[\d+A$`)

var heading = regexp.MustCompile(`^\x1b\[1m\d+\. `)

// pause is how often the footer is drawn without new text before the screen counts as a frame.
const pause = 10

// frames returns a summary of the output, and then the lines on the screen at the end of each pause.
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

	// The summary comes first, for viewers that do not animate.
	return slices.Insert(all, 0, visible(summary(strings.TrimSuffix(text, "\n"))))
}

// summary returns the heading and the ticks of each step, and the whole of the last step, which is the audit.
func summary(text string) string {
	var short, step []string
	finished := 0 // how many lines of short belong to earlier steps
	for line := range strings.SplitSeq(text, "\n") {
		switch {
		case heading.MatchString(line):
			finished, step = len(short), []string{""}
			short = append(short, "", line)
		case strings.Contains(line, "✓"):
			short = append(short, line)
		}
		step = append(step, line)
	}
	return strings.TrimPrefix(strings.Join(slices.Concat(short[:finished], step), "\n"), "\n")
}

func visible(text string) []string {
	lines := strings.Split(text, "\n")
	return lines[max(0, len(lines)-rows):]
}
