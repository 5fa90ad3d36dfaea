package outboxes_test

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// finding is one of doctor --json.
type finding struct {
	Check, Level, Seen string
	Fix                []struct{ Kind, Text string }
}

// allows returns what doctor says that the table allows.
func (s *system) allows() finding {
	s.Helper()
	var all struct{ Findings []finding }
	if err := json.Unmarshal([]byte(s.command("doctor", "--json")), &all); err != nil {
		s.Fatal(err)
	}
	i := slices.IndexFunc(all.Findings, func(f finding) bool { return f.Check == "order" })
	if i < 0 {
		s.Fatal("doctor does not say what the table allows")
	}
	return all.Findings[i]
}

// cure follows the fix of a finding, and requires that the table then allows everything. It reports whether the fix asks for a restart.
func (s *system) cure(f finding) (restart bool) {
	s.Helper()
	for _, step := range f.Fix {
		switch step.Kind {
		case "sql":
			testkit.Exec(s, s.url, step.Text)
		case "config":
			s.setOutboxKey(strings.TrimPrefix(step.Text, "outboxes[0]."))
		default:
			restart = restart || strings.HasPrefix(step.Text, "restart the bridge")
		}
	}
	if after := s.allows(); after.Level != "ok" || len(after.Fix) > 0 {
		s.Fatalf("after %+v, doctor says: %s", f.Fix, after.Seen)
	}
	return restart
}

// setOutboxKey writes a line of YAML into the file's outbox. Its key may begin with "columns.".
func (s *system) setOutboxKey(line string) {
	s.Helper()
	var file map[string]any
	if err := yaml.Unmarshal([]byte(read(s.T, s.file)), &file); err != nil {
		s.Fatal(err)
	}

	keys := file["outboxes"].([]any)[0].(map[string]any)
	line, isColumn := strings.CutPrefix(line, "columns.")
	if isColumn {
		if keys["columns"] == nil {
			keys["columns"] = map[string]any{}
		}
		keys = keys["columns"].(map[string]any)
	}
	if err := yaml.Unmarshal([]byte(line), &keys); err != nil {
		s.Fatal(err)
	}
	text, err := yaml.Marshal(file)
	if err == nil {
		err = os.WriteFile(s.file, text, 0o600)
	}
	if err != nil {
		s.Fatal(err)
	}
}

// evidence is what a bridge's /status says about the verification of its only outbox.
type evidence struct {
	Rows        int
	UpTo        time.Time `json:"up_to"`
	NotCompared int       `json:"not_compared"`
	Reason      string
	missing     int
}

func (s *system) evidence(bridge *testkit.Process) (e evidence) {
	s.Helper()
	var status struct {
		Verified []evidence
		Unsent   []struct {
			Reason string
			Rows   int
		}
	}
	_, text := bridge.Get(s, "/status")
	if err := json.Unmarshal([]byte(text), &status); err != nil {
		s.Fatal(err)
	}
	if len(status.Verified) > 0 {
		e = status.Verified[0]
	}
	for _, u := range status.Unsent {
		if u.Reason == "missing" {
			e.missing += u.Rows
		}
	}
	return e
}

// runVerifying starts a bridge with a round of verification every second.
func (s *system) runVerifying() *testkit.Process {
	s.Helper()
	s.env["TIDEGATE_SLOT_VERIFY_INTERVAL"] = "1s"
	bridge := testkit.Binary(s).Start(s, s.call("run"))
	bridge.WaitReady(s, patience)
	bridge.WaitLog(s, patience, `"msg":"streaming"`)
	return bridge
}

// inflate makes a table that has rows larger than 16 MiB, with dead versions of them.
func (s *system) inflate(table string) {
	s.Helper()
	testkit.Exec(s, s.url, strings.ReplaceAll(`ALTER TABLE $t SET (autovacuum_enabled = false), ADD padding text, ALTER padding SET STORAGE PLAIN;
		DO $$ BEGIN WHILE pg_relation_size('$t') < 17 << 20 LOOP UPDATE $t SET padding = repeat('x', 6000); END LOOP; END $$;
		ALTER TABLE $t DROP padding`, "$t", table))
}
