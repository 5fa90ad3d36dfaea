package deploy_test

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// TestEveryProblemAndRestrictionFiresAnAlert finds the names in the source. Each must fire one alert if it lasts an hour, and the
// runbook must explain it.
func TestEveryProblemAndRestrictionFiresAnAlert(t *testing.T) {
	t.Parallel()
	// These restrictions come with another metric, which has an alert of its own.
	own := map[string]struct{ series, alert string }{
		"parked": {`tidegate_parked_rows{job=%q}`, `alertname="TidegateRowsParked",severity="warning"`},
		"tables": {`tidegate_table_state{job=%q,table="t",state="suspended"}`, `alertname="TidegateTableStalled",severity="warning"`},
	}

	// Each state is a source of its own, so one evaluation of the rules serves all.
	var input, questions []object
	runbook := read(t, runbooks) + read(t, "docs/operations.md")
	for i, s := range healthStates(t) {
		metric, name := s.exported(t)
		job := fmt.Sprintf("%s-%s-%d", metric, name, i)
		input = append(input, object{"series": fmt.Sprintf(`%s{job=%q,name=%q}`, metric, job, name), "values": "1x60"})
		alert := `alertname="TidegateRestricted",severity="warning"`
		switch o, has := own[name]; {
		case s.method == "Report":
			alert = `alertname="TidegateProblem",severity="critical"`
		case name == health.ProblemStale:
			alert = `alertname="TidegateStaleEvents",severity="critical"`
		case has:
			input, alert = append(input, object{"series": fmt.Sprintf(o.series, job), "values": "1x60"}), o.alert
		}
		questions = append(questions, object{
			"expr": fmt.Sprintf(`count by (alertname, severity) (ALERTS{alertstate="firing",job=%q})`, job), "eval_time": "60m",
			"exp_samples": []object{{"labels": "{" + alert + "}", "value": 1}},
		})
		if !strings.Contains(runbook, "`"+name+"`") {
			t.Errorf("no runbook explains %s with the name %s", metric, name)
		}
	}
	testRules(t, []object{{"interval": "1m", "input_series": input, "promql_expr_test": questions}})
}

type object = map[string]any

// testRules runs test cases in the format of promtool.
func testRules(t *testing.T, tests []object) {
	t.Helper()
	rules, err := filepath.Abs(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	body, err := json.Marshal(object{"rule_files": []string{rules}, "evaluation_interval": "1m", "tests": tests})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "problems.test.yml")
	if err := os.WriteFile(path, body, 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "test", "rules", path)
}

// healthState is a call of Report or Degrade of health.Health.
type healthState struct{ method, what string }

// exported returns the metric and the label that a bridge exports in this state.
func (s healthState) exported(t *testing.T) (metric, name string) {
	t.Helper()
	h := health.NewHealth(0)
	if s.method == "Report" {
		h.Report(s.what, "a reason")
	} else {
		h.Degrade(s.what, "a reason")
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(h.Collector())
	all, err := registry.Gather()
	if err != nil || len(all) != 1 {
		t.Fatalf("%v: %d metrics, error %v", s, len(all), err)
	}
	name = all[0].GetMetric()[0].GetLabel()[0].GetValue()
	if strings.Contains(name, variable) {
		t.Errorf("%v: the label %s is unbounded: begin the name with a constant word", s, name)
	}
	return all[0].GetName(), name
}

// variable stands for a part of a name that is not constant.
const variable = "<variable>"

// healthStates returns the states that the packages in internal record. It leaves out those of tidegate monitor and tidegate maintain, whose
// alerts are TidegateSlotNotSeen and TidegateMaintainFails.
func healthStates(t *testing.T) []healthState {
	t.Helper()
	var files []*ast.File
	err := filepath.WalkDir("../internal", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		files = append(files, f)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	values := constantsOf(files)
	var states []healthState
	for _, f := range files {
		if f.Name.Name == "monitor" {
			continue
		}
		for node := range ast.Preorder(f) {
			call, ok := node.(*ast.CallExpr)
			if !ok || len(call.Args) < 2 {
				continue
			}
			if m, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains([]string{"Report", "ReportCause", "Degrade"}, m.Sel.Name) && f.Name.Name != "health" {
				if s := (healthState{strings.TrimSuffix(m.Sel.Name, "Cause"), values.text(f.Name.Name, call.Args[0])}); !slices.Contains(states, s) {
					states = append(states, s)
				}
			}
		}
	}
	if len(states) < 15 {
		t.Fatalf("found only %v: the calls have changed", states)
	}
	return states
}

// constants holds the expressions of package-level constants, by package.Name.
type constants map[string]ast.Expr

func constantsOf(files []*ast.File) constants {
	all := constants{}
	for _, f := range files {
		for _, d := range f.Decls {
			if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.CONST {
				for _, spec := range d.Specs {
					v := spec.(*ast.ValueSpec)
					for i, value := range v.Values {
						all[f.Name.Name+"."+v.Names[i].Name] = value
					}
				}
			}
		}
	}
	return all
}

// text returns the value of a string expression in a package.
func (c constants) text(pkg string, e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if s, err := strconv.Unquote(e.Value); err == nil {
			return s
		}
	case *ast.BinaryExpr:
		return c.text(pkg, e.X) + c.text(pkg, e.Y)
	case *ast.Ident:
		return c.text(pkg, c[pkg+"."+e.Name])
	case *ast.SelectorExpr:
		if other, ok := e.X.(*ast.Ident); ok {
			return c.text(other.Name, e.Sel)
		}
	}
	return variable
}
