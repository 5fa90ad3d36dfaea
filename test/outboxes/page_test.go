package outboxes_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

const page = "../../docs/your-outbox.md"

// checkPage compares a framework's row on the page with the configuration that init has written.
func (s *system) checkPage(sh shape) {
	s.Helper()
	if sh.name == "" {
		return
	}
	cfg, _, err := config.Load(config.Options{File: s.file, Environ: []string{}})
	if err != nil {
		s.Fatal(err)
	}
	o, aggregate, polling := cfg.Outboxes[0], "none", "no"
	table := o.EventTable()
	switch f := table.Fields["aggregate_id"]; {
	case f.Path != "":
		aggregate = "`" + f.Path + "` in `" + f.Column + "`"
	case f.After != "":
		aggregate = "`" + f.Column + "` after `" + f.After + "`"
	case f.Column != "":
		aggregate = "`" + f.Column + "`"
	case f.Value == "" && sh.keys != "all":
		aggregate = "`" + table.Columns.AggregateID + "`"
	}
	if sh.finished == deleted {
		polling = "deletes"
	} else if sh.finished != "" {
		polling = "sets `" + o.Published.Column + "`"
	}
	if row := fmt.Sprintf("| %s | `%s` | %s | %s |", sh.name, o.Subject, aggregate, polling); !strings.Contains(read(s.T, page), row) {
		s.Errorf("%s lacks the row %s", page, row)
	}
}

func TestThePageListsOnlyTestedFrameworks(t *testing.T) {
	tested := map[string]bool{"Framework": true}
	for _, sh := range shapes {
		tested[sh.name] = true
	}
	_, frameworks, _ := strings.Cut(read(t, page), "\n## Frameworks\n")
	for line := range strings.Lines(frameworks) {
		if row, isRow := strings.CutPrefix(line, "| "); isRow {
			if name, _, _ := strings.Cut(row, " |"); !tested[name] {
				t.Errorf("no table in testdata is that of %s", name)
			}
		}
	}
}
