package incidents_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const pagesDir = "../../docs"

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

// guide says where the manual treats an incident.
type guide struct{ file, heading string }

const (
	recoveryPage   = "recovery.md"
	operationsPage = "operations.md"
)

var guides = map[string]guide{
	"slot-lost":             {recoveryPage, "### The slot is lost"},
	"slot-dropped":          {recoveryPage, "### The slot was dropped"},
	"failover":              {recoveryPage, "### A failover that the bridge survives"},
	"failover-without-slot": {recoveryPage, "### A failover left the slot behind"},
	"failover-behind":       {recoveryPage, "### The promoted standby was behind"},
	"postgres-restored":     {recoveryPage, "### PostgreSQL was restored from a backup"},
	"publication-altered":   {recoveryPage, "### The publication was altered"},
	"stream-deleted":        {recoveryPage, "### A stream was deleted"},
	"stream-purged":         {recoveryPage, "### A stream was purged"},
	"nats-restored":         {recoveryPage, "### NATS was restored or wiped"},
	"major-upgrade":         {recoveryPage, "### Upgrade PostgreSQL"},
	"blue-green":            {recoveryPage, "### Switch from blue to green"},
	"wal-filling":           {operationsPage, "## WAL is filling the disk"},
	"bridge-stuck":          {operationsPage, "## The bridge is stuck"},
}

// readSection returns the text under a heading, with its subsections.
func readSection(t *testing.T, file, heading string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(pagesDir, file))
	if err != nil {
		t.Fatal(err)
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
	g, found := guides[name]
	if !found {
		t.Fatalf("%s has no guide", name)
	}
	section := readSection(t, g.file, g.heading)
	p := parsePage(t, name, section)
	if len(p.commands) == 0 && strings.Contains(section, "(#recover)") {
		p.commands = parsePage(t, name, readSection(t, recoveryPage, "## Recover")).commands
	}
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

func TestEveryIncidentOfTheManualIsRun(t *testing.T) {
	run := map[guide]bool{}
	for _, i := range incidents {
		readPage(t, i.page)
		run[guides[i.page]] = true
	}
	for name, g := range guides {
		if !run[g] {
			t.Errorf("%s is not run", name)
		}
	}

	subheading := regexp.MustCompile(`(?m)^### .*`)
	for _, section := range []string{"## Incidents", "## Planned changes"} {
		for _, heading := range subheading.FindAllString(readSection(t, recoveryPage, section), -1) {
			if !run[guide{recoveryPage, heading}] {
				t.Errorf("%q of %s is not run", heading, recoveryPage)
			}
		}
	}
}
