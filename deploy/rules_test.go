package deploy_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const (
	rulesFile = "prometheus/tidegate.rules.yml"
	testsFile = "prometheus/tidegate.rules.test.yml"
	runbooks  = "docs/alerts.md"
)

// promtool runs the checker of Prometheus.
func promtool(t *testing.T, args ...string) {
	t.Helper()
	const program = "../bin/tools/promtool"
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("%v: run make setup", err)
	}
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestRulesAreValid(t *testing.T) { promtool(t, "check", "rules", "--lint-fatal", rulesFile) }

// promtool works through a file on one processor, so the cases are divided among several runs.
func TestAlertsFireWhenExpected(t *testing.T) {
	t.Parallel()
	var file struct {
		RuleFiles []string `yaml:"rule_files"`
		Interval  string   `yaml:"evaluation_interval"`
		Tests     []object
	}
	decoder := yaml.NewDecoder(strings.NewReader(read(t, "deploy/"+testsFile)))
	decoder.KnownFields(true)
	if err := decoder.Decode(&file); err != nil {
		t.Fatal(err)
	}
	sameSettings := file.Interval == "1m" && slices.Equal(file.RuleFiles, []string{filepath.Base(rulesFile)})
	if !sameSettings || len(file.Tests) == 0 {
		t.Fatalf("%s has no cases, or other settings than testRules", testsFile)
	}

	const casesOfRun = 6
	for cases := range slices.Chunk(file.Tests, casesOfRun) {
		t.Run(fmt.Sprint("from ", cases[0]["name"]), func(t *testing.T) {
			t.Parallel()
			testRules(t, cases)
		})
	}
}

func TestScrapeConfigurationIsValid(t *testing.T) {
	promtool(t, "check", "config", "--syntax-only", "compose/prometheus.yml")
}

// ruleFile is the part of a Prometheus rule file that is checked here.
type ruleFile struct {
	Groups []struct {
		Name  string
		Rules []struct {
			Record, Alert, Expr string
			Labels, Annotations map[string]string
		}
	}
}

// repository is where the files of the module can be read.
const repository = "https://github.com/tidegate-cdc/tidegate/blob/main/"

// TestEveryAlertHasTestsAndARunbook requires for each alert a test case in which it fires, one in which it does not, and a section in
// the runbooks.
func TestEveryAlertHasTestsAndARunbook(t *testing.T) {
	cases, page := read(t, "deploy/"+testsFile), read(t, runbooks)
	seen := 0
	for _, group := range document[ruleFile](t, "deploy/"+rulesFile).Groups {
		for _, rule := range group.Rules {
			if rule.Alert == "" {
				continue
			}
			seen++
			for _, outcome := range []string{`exp_alerts: \[\]`, `exp_alerts:\n\s+- exp_labels`} {
				if !regexp.MustCompile(`alertname: ` + rule.Alert + `\n\s+` + outcome).MatchString(cases) {
					t.Errorf("%s: no test case of %s with %s", testsFile, rule.Alert, outcome)
				}
			}
			if s := rule.Labels["severity"]; s != "warning" && s != "critical" {
				t.Errorf("%s: severity %q", rule.Alert, s)
			}
			file, anchor, _ := strings.Cut(rule.Annotations["runbook_url"], "#")
			if file != repository+runbooks || !strings.Contains(anchors(page), " "+anchor+" ") || !strings.Contains(anchor, strings.ToLower(rule.Alert)) {
				t.Errorf("%s: runbook_url %s is not a section about the alert", rule.Alert, rule.Annotations["runbook_url"])
			}
		}
	}
	if seen < 10 {
		t.Errorf("found %d alerts", seen)
	}
}

// anchors returns the anchors of a page's headings, each between spaces.
func anchors(page string) string {
	list := " "
	for _, m := range regexp.MustCompile(`(?m)^#+ +(.+)$`).FindAllStringSubmatch(page, -1) {
		name := strings.ToLower(strings.ReplaceAll(m[1], " ", "-"))
		list += regexp.MustCompile(`[^a-z0-9_-]`).ReplaceAllString(name, "") + " "
	}
	return list
}

func TestKubernetesManifestHasTheSameRules(t *testing.T) {
	rules := document[any](t, "deploy/"+rulesFile)
	if manifest := document[struct{ Spec any }](t, "deploy/kubernetes/monitoring/prometheusrule.yaml"); !reflect.DeepEqual(manifest.Spec, rules) {
		t.Errorf("kubernetes/monitoring/prometheusrule.yaml differs from %s", rulesFile)
	}
}
