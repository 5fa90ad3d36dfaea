package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func TestEveryProviderOfTheManualIsAccepted(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/providers.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Providers\n")
	_, table, _ := strings.Cut(section, "---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	var listed []string
	for row := range strings.Lines(table) {
		names := regexp.MustCompile(`\w+`).FindAllString(strings.Split(row, "|")[2], -1)
		if listed = append(listed, names...); names == nil {
			t.Errorf("this row has no name: %s", row)
		}
	}
	slices.Sort(listed)
	for command, names := range map[string][]string{"init": grants.Providers(), "doctor": doctor.Providers()} {
		if slices.Sort(names); !slices.Equal(names, listed) {
			t.Errorf("%s accepts %v, but the manual lists %v", command, names, listed)
		}
	}
	for _, name := range listed {
		file := t.TempDir() + "/tidegate.yaml"
		if text, code := runCommand("init", "--provider", name, "--output", file); code != exitcode.OK {
			t.Errorf("init --provider %s: exit code %d:\n%s", name, code, text)
		}
	}
}
