package sim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// rules lists rules of the bridge: an edit of its source that takes the rule out if the condition OFF holds, and what the simulation
// must then report.
var rules = []struct{ name, file, old, new, report string }{
	{"skipStored", "../instance/prepare.go", "	tail := p.tails[r.Pub.Stream]\n	if tail == nil ||", "	tail := p.tails[r.Pub.Stream]\n	if OFF || tail == nil ||", "stored twice"},
	{"MustWait", "parker/parker.go", "return s.queueOf(r) != nil || s.markerWaits(r)", "return !(OFF) && (s.queueOf(r) != nil || s.markerWaits(r))", "out of order"},
	{"checkpoint", "pipeline/loop.go", "	if lsn := known.confirmable(", "	if OFF {\ns.replication.Confirm(s.tracker.confirmable)\n}\nif lsn := known.confirmable(", "but the checkpoint ends at"},
	{"tails", "pipeline/reconcile.go", "	rows := s.Publisher.Resolve(", "	for i, t := range tails {\nif OFF {\ntails[i] = &publish.Tail{Stream: t.Stream}\n}\n}\nrows := s.Publisher.Resolve(", "stored twice"},
}

// TestTheSimulationNeedsEveryRule builds this package against edited copies of the bridge's files, and runs the random histories without
// each rule.
func TestTheSimulationNeedsEveryRule(t *testing.T) {
	dir, overlay := t.TempDir(), map[string]string{}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, rule := range rules {
		path, err := filepath.Abs(filepath.Join("..", rule.file))
		must(err)
		data, err := os.ReadFile(path)
		must(err)
		if strings.Count(string(data), rule.old) != 1 {
			t.Fatalf("rule %s: %s must contain %q once", rule.name, rule.file, rule.old)
		}
		edited := strings.NewReplacer(
			rule.old, strings.Replace(rule.new, "OFF", fmt.Sprintf("os.Getenv(%q) == %q", "WITHOUT", rule.name), 1),
			"import (", `import ("os"`,
		).Replace(string(data))
		overlay[path] = filepath.Join(dir, rule.name+".go")
		must(os.WriteFile(overlay[path], []byte(edited), 0o600))
	}
	list, err := json.Marshal(map[string]any{"Replace": overlay})
	must(err)
	must(os.WriteFile(filepath.Join(dir, "overlay.json"), list, 0o600))
	program := filepath.Join(dir, "sim.test")
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-overlay", filepath.Join(dir, "overlay.json"), "-o", program).CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	for _, rule := range rules {
		run := exec.Command(program, "-test.run=RandomHistories", "-test.failfast", "-test.timeout=5m", "-histories=100")
		run.Env = append(os.Environ(), "WITHOUT="+rule.name)
		if out, err := run.CombinedOutput(); err == nil || !bytes.Contains(out, []byte(rule.report)) {
			t.Errorf("without %s, the simulation does not report %q: %v\n%.3000s", rule.name, rule.report, err, out)
		}
	}
}
