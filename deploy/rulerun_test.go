package deploy_test

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

var testedRules = flag.String("rules", rulesFile, "the rule file that meets the recorded incidents")

func shippedRules(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(*testedRules)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// withoutAlert removes an alert from the text of a rule file.
func withoutAlert(t *testing.T, rules, name string) string {
	t.Helper()
	alert := regexp.MustCompile(`(?m)^ {6}- alert: ` + name + `\n( {8}.*\n)+`)
	if !alert.MatchString(rules) {
		t.Fatalf("there is no alert %s", name)
	}
	return alert.ReplaceAllString(rules, "")
}

// ruleRun is one run of promtool.
type ruleRun struct {
	rules string
	// input holds series in the format of promtool.
	input                     []object
	inputEvery, evaluateEvery time.Duration
	length                    time.Duration
}

type sample struct {
	labels map[string]string
	value  float64
}

var (
	printedSample = regexp.MustCompile(`(\{[^{}]*\}) ([^\s,]+)`)
	labelPair     = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

// ask evaluates the rules over the input, and returns the result of a query at its end.
func (r ruleRun) ask(t *testing.T, query string) []sample {
	t.Helper()
	question := object{"eval_time": seconds(r.length), "expr": query}
	test := object{"interval": seconds(r.inputEvery), "input_series": r.input, "promql_expr_test": []object{question}}
	body, err := json.Marshal(object{"rule_files": []string{"rules.yml"}, "evaluation_interval": seconds(r.evaluateEvery), "tests": []object{test}})
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	for name, content := range map[string][]byte{"rules.yml": []byte(r.rules), "test.yml": body} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	// The question expects nothing, so promtool fails and prints the result.
	out, err := exec.CommandContext(t.Context(), "../bin/tools/promtool", "test", "rules", filepath.Join(dir, "test.yml")).CombinedOutput()
	_, result, answered := strings.Cut(string(out), "got:")
	if err != nil && !answered {
		t.Fatalf("promtool, which make setup installs: %v\n%s", err, out)
	}
	return parseSamples(t, result)
}

func parseSamples(t *testing.T, printed string) (all []sample) {
	t.Helper()
	for _, match := range printedSample.FindAllStringSubmatch(printed, -1) {
		value, err := strconv.ParseFloat(match[2], 64)
		if err != nil {
			t.Fatal(err)
		}
		s := sample{map[string]string{}, value}
		for _, pair := range labelPair.FindAllStringSubmatch(match[1], -1) {
			s.labels[pair[1]] = pair[2]
		}
		all = append(all, s)
	}
	return all
}

// seconds writes a duration for Prometheus.
func seconds(d time.Duration) string { return strconv.Itoa(int(d.Seconds())) + "s" }
