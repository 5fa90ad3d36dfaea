package incidents_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const pagesDir = "../../docs/incidents"

// page is an incident guide: the symptoms that it shows, and its commands in order.
type page struct {
	name     string
	symptoms []string // lines of output, in which … matches any text
	commands []command
}

// command is one line of a page. exitCode is the exit code that its comment names, or 0.
type command struct {
	text     string
	exitCode int
}

var (
	block    = regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```$")
	exitCode = regexp.MustCompile(`#.*\bexit code (\d)`)
)

// guide says where the manual treats an incident. symptoms and steps are headings in the file; "" is the whole file.
type guide struct{ file, symptoms, steps string }

const (
	replayPage = "../replay.md"
	natsPage   = "nats-lost-messages.md"
)

// sharedGuides lists the incidents that share a page with others.
var sharedGuides = map[string]guide{
	"slot-lost":             {replayPage, "### The slot is lost", "## Recover"},
	"slot-dropped":          {replayPage, "### The slot was dropped", "## Recover"},
	"failover-without-slot": {replayPage, "### A failover left the slot behind", "## Recover"},
	"failover":              inSection("failover.md", "## The bridge continues"),
	"failover-behind":       inSection("failover.md", "## The promoted standby was behind"),
	"stream-deleted":        inSection(natsPage, "## The stream was deleted"),
	"stream-purged":         inSection(natsPage, "## The stream was purged"),
	"nats-restored":         inSection(natsPage, "## NATS was restored from a backup"),
}

func inSection(file, heading string) guide { return guide{file, heading, heading} }

func guideOf(name string) guide {
	return cmp.Or(sharedGuides[name], guide{file: name + ".md"})
}

// readSection returns the text under a heading, with its subsections, or the whole file if heading is empty.
func readSection(t *testing.T, file, heading string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(pagesDir, file))
	if err != nil {
		t.Fatal(err)
	}
	if heading == "" {
		return string(text)
	}
	_, rest, found := strings.Cut(string(text), "\n"+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q", file, heading)
	}
	next := regexp.MustCompile(fmt.Sprintf(`(?m)^#{1,%d} `, strings.Count(heading, "#")))
	return next.Split(rest, 2)[0]
}

// readPage reads the guide of an incident. If it refers to the common recovery and has no commands of its own, it gets those.
func readPage(t *testing.T, name string) page {
	t.Helper()
	g := guideOf(name)
	steps := readSection(t, g.file, g.steps)
	p := parsePage(t, name, steps)
	if len(p.commands) == 0 && strings.Contains(steps, "(README.md#run-the-recovery)") {
		p = parsePage(t, name, readSection(t, "README.md", "## Run the recovery"))
	}
	p.symptoms = parsePage(t, name, readSection(t, g.file, g.symptoms)).symptoms
	if len(p.symptoms) == 0 || len(p.commands) == 0 {
		t.Fatalf("page %s has no symptoms or no commands", name)
	}
	return p
}

// parsePage takes the symptoms from the text blocks, and the commands from the sh blocks.
func parsePage(t *testing.T, name, text string) page {
	t.Helper()
	p := page{name: name}
	for _, m := range block.FindAllStringSubmatch(text, -1) {
		for line := range strings.Lines(m[2]) {
			line = strings.TrimSpace(line)
			switch {
			case line == "":
			case m[1] == "text":
				p.symptoms = append(p.symptoms, line)
			case m[1] == "sh":
				c := command{text: line}
				if code := exitCode.FindStringSubmatch(line); code != nil {
					if _, err := fmt.Sscan(code[1], &c.exitCode); err != nil {
						t.Fatal(err)
					}
				}
				p.commands = append(p.commands, c)
			}
		}
	}
	return p
}

// shows reports whether text contains a line of a page.
func shows(text, line string) bool {
	parts := strings.Split(line, "…")
	for i := range parts {
		parts[i] = regexp.QuoteMeta(parts[i])
	}
	return regexp.MustCompile(strings.Join(parts, ".*")).MatchString(text)
}

// TestEveryGuideIsTestedAndInTheIndex checks that every guide is in the index, and is followed by a test.
func TestEveryGuideIsTestedAndInTheIndex(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(pagesDir, "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	index := readSection(t, "README.md", "")
	run := map[string]bool{}
	for _, i := range incidents {
		readPage(t, i.page)
		file := guideOf(i.page).file
		run[file] = true
		if !strings.Contains(index, "("+file+")") {
			t.Errorf("%s is not in the index", file)
		}
	}
	for _, file := range files {
		if name := filepath.Base(file); !run[name] && name != "README.md" {
			t.Errorf("%s is not run", name)
		}
	}
}
