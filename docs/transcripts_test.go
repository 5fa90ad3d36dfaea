package docs_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	transcriptMark = regexp.MustCompile("(?m)^ *<!-- transcript: (\\S+) -->(?:\\s*```[a-z]*\n((?s:.*?))\n *```)?")
	prompt         = regexp.MustCompile(`(?m)^ *\$ `)
	colourTag      = regexp.MustCompile(`</>|<(?:bold|dim|red|green|yellow)>`)

	// varyingValue matches what differs from run to run, so that a page may show another value than the transcript.
	varyingValue = regexp.MustCompile(strings.Join([]string{
		`\d{8}T\d{6}\.\d+Z`, `20\d\d-\d\d-\d\d(?:T|\s+)[\d:.]{8,}Z?`, // times
		`\b[0-9A-F]{8}-[0-9A-F]{16}-`, `\b[0-9A-F]/[0-9A-F]{6,8}\b`, // positions
		`\b(?:pid|process)[\s=]+\d+`,
		`\b[\d.]+\s+(?:B|[KMG]iB)\b`,
		`\b(?:\d+m\d+s|[\d.]+[mµ]?s)\b`,
	}, "|"))
)

func TestOutputIsAsRecorded(t *testing.T) {
	for _, p := range pages(t) {
		for _, m := range transcriptMark.FindAllStringSubmatch(p.text, -1) {
			name, block := m[1], m[2]
			if block == "" {
				t.Errorf("%s: no code block follows %s", p.path, m[0])
				continue
			}
			file := "../test/transcripts/testdata/" + name
			if !isExcerpt(block, read(t, file+".pipe.txt")) && !isExcerpt(block, read(t, file+".terminal.txt")) {
				t.Errorf("%s: this is in neither %s.pipe.txt nor .terminal.txt; a line with only … stands for lines that are left out:\n%s", p.path, file, block)
			}
		}
	}
}

func TestOnlyRecordedOutputIsAnExcerpt(t *testing.T) {
	const transcript = "$ a\n<red>one</> in 3s\ntwo\n  words\n[exit code 3]\n\n$ b\nthree\n[exit code 0]\n"
	for block, want := range map[string]bool{
		"$ a\none in 12ms\ntwo words\n\n$ b\nthree": true,
		"$ a\n…\ntwo\nwords\n[exit code 3]":         true,
		"$ a\none in 3s\n…":                         true,
		"one in 3s":                                 true,
		"$ a\none in 3s":                            false,
		"$ a\ntwo words":                            false,
		"$ a\none\n…":                               false,
		"$ a\n…\nthree":                             false,
		"$ a\n…\n[exit code 0]":                     false,
		"$ b\nthree\n$ a\n…":                        false,
	} {
		if got := isExcerpt(block, transcript); got != want {
			t.Errorf("got %t for\n%s", got, block)
		}
	}
}

// isExcerpt reports whether a transcript has the commands of a block in that order, each with the output shown.
// Lines without a command may come from the output of any.
func isExcerpt(block, transcript string) bool {
	recorded := prompt.Split(varyingValue.ReplaceAllString(colourTag.ReplaceAllString(transcript, ""), "VALUE"), -1)
	shown := prompt.Split(varyingValue.ReplaceAllString(block, "VALUE"), -1)
	shown[0] = "…\n" + shown[0] + "\n…"
	for _, command := range shown {
		at := slices.IndexFunc(recorded, patternOf(command).MatchString)
		if at < 0 {
			return false
		}
		recorded = recorded[at+1:]
	}
	return true
}

// patternOf returns the pattern for one command and its output. Spaces and line breaks may differ, and the exit code is optional.
func patternOf(command string) *regexp.Regexp {
	pattern := `(?m)\A`
	for line := range strings.Lines(command) {
		if strings.TrimSpace(line) == "…" {
			pattern += `\s*^(?:.*\n)*?`
			continue
		}
		for word := range strings.FieldsSeq(line) {
			pattern += `\s*` + regexp.QuoteMeta(word)
		}
	}
	return regexp.MustCompile(pattern + `\s*(?:\[exit code \d\]\s*)?\z`)
}
