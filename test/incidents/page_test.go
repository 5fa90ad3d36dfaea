package incidents_test

import (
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

// readPage reads a guide. If it refers to the common way back and has no commands of its own, it gets those.
func readPage(t *testing.T, name string) page {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(pagesDir, name+".md"))
	if err != nil {
		t.Fatal(err)
	}
	p := page{name: name}
	for _, m := range block.FindAllStringSubmatch(string(text), -1) {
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
	if len(p.commands) == 0 && strings.Contains(string(text), "(README.md#the-way-back)") {
		p.commands = readPage(t, "README").commands
	}
	if len(p.symptoms) == 0 && name != "README" || len(p.commands) == 0 {
		t.Fatalf("page %s has no symptoms or no commands", name)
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
	index, err := os.ReadFile(filepath.Join(pagesDir, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".md")
		if name == "README" {
			continue
		}
		if !strings.Contains(string(index), "("+name+".md)") {
			t.Errorf("%s is not in the index", name)
		}
		run := false
		for _, i := range incidents {
			run = run || i.page == name
		}
		if !run {
			t.Errorf("%s is not run", name)
		}
	}
}
