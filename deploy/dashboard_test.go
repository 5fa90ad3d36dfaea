package deploy_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

type panel struct {
	Type, Title string
	Targets     []struct {
		Expr           string
		Legend         string `yaml:"legendFormat"`
		RefID          string `yaml:"refId"`
		Instant, Range bool
	}
	FieldConfig struct {
		Defaults struct {
			NoValue    string `yaml:"noValue"`
			Thresholds struct{ Steps []struct{ Color string } }
			Mappings   []struct {
				Options struct {
					Match  string
					Result struct{ Color string }
				}
			}
		}
	} `yaml:"fieldConfig"`
}

func panels(t *testing.T) []panel {
	t.Helper()
	return document[struct{ Panels []panel }](t, "deploy/grafana/tidegate.json").Panels
}

func TestNoQueryMixesEnvironments(t *testing.T) {
	grouping := regexp.MustCompile(`\b(?:(?:sum|min|max|avg|count|group)(?: by)?|on) ?\([^)]*`)
	check := func(name, expr string) {
		for _, found := range grouping.FindAllString(expr, -1) {
			sameSlot := found == "on (server, slot" // Two sources can see one slot.
			if !strings.Contains(found, "(namespace, job") && !sameSlot {
				t.Errorf("%s: %s) drops namespace or job", name, found)
			}
		}
	}
	for _, group := range document[ruleFile](t, "deploy/"+rulesFile).Groups {
		for _, rule := range group.Rules {
			if rule.Alert != "TidegateNoData" { // it is about Prometheus as a whole
				check(rule.Record+rule.Alert, rule.Expr)
			}
		}
	}
	for _, p := range panels(t) {
		for _, target := range p.Targets {
			check(p.Title, target.Expr)
			if strings.Count(target.Expr, `{namespace=~"$namespace", job=~"$job"`) != len(metricName.FindAllString(target.Expr, -1)) {
				t.Errorf("%s: a metric ignores the chosen environment", p.Title)
			}
			if !strings.HasPrefix(target.Legend, "{{namespace}} {{job}}") {
				t.Errorf("%s: the legend does not name the environment", p.Title)
			}
		}
	}
}

func TestEveryPanelSaysWhyItIsEmpty(t *testing.T) {
	for _, p := range panels(t) {
		if p.Type != "row" && p.FieldConfig.Defaults.NoValue == "" {
			t.Errorf("%s has no noValue", p.Title)
		}
	}
}

const grey = "#6e7079"

// Without data, Grafana gives a tile the colour of its first threshold, which is green by default.
func TestTilesAreNotGreenWithoutPresentData(t *testing.T) {
	for _, p := range panels(t) {
		if p.Type != "stat" {
			continue
		}
		if steps := p.FieldConfig.Defaults.Thresholds.Steps; len(steps) == 0 || strings.Contains(steps[0].Color, "green") {
			t.Errorf("%s is green without data", p.Title)
		}
		colors := map[string]string{}
		for _, mapping := range p.FieldConfig.Defaults.Mappings {
			colors[mapping.Options.Match] = mapping.Options.Result.Color
		}
		if colors["nan"] != grey {
			t.Errorf("%s is not grey if its value is NaN", p.Title)
		}
		for _, target := range p.Targets {
			if !target.Instant || target.Range {
				t.Errorf("%s keeps the value of a series that has ended", p.Title)
			}
		}
	}
}

// TestTilesShowEachEnvironment also has Prometheus run every other query of the dashboard.
func TestTilesShowEachEnvironment(t *testing.T) {
	var input, queries []object
	for series, values := range map[string]string{
		`tidegate_active{instance="a"}`: "1x10", `tidegate_parked_rows{instance="a"}`: "0x10", // healthy, and outside of Kubernetes
		`tidegate_active{instance="b"}`: "0x10", `tidegate_parked_rows{instance="b"}`: "9x10", // from when it was active

		`tidegate_active{namespace="gone"}`: "1x5 stale", `tidegate_parked_rows{namespace="gone"}`: "0x5 stale",
		`tidegate_active{namespace="standby"}`: "0x10", `tidegate_parked_rows{namespace="standby"}`: "0x10",

		`tidegate_active{namespace="ill",instance="a"}`: "1x10", `tidegate_parked_rows{namespace="ill",instance="a"}`: "3x10",
		`tidegate_active{namespace="ill",instance="b"}`: "0x10", `tidegate_parked_rows{namespace="ill",instance="b"}`: "0x10",
		`tidegate_problem{namespace="ill",instance="b",name="nats"}`:                     "1x10",
		`tidegate_restriction{namespace="ill",instance="a",name="gap"}`:                  "1x10",
		`tidegate_table_state{namespace="ill",instance="a",table="t",state="suspended"}`: "1x10",
		`tidegate_table_state{namespace="ill",instance="a",table="u",state="streaming"}`: "1x10",
		`tidegate_unsent_rows{namespace="ill",instance="a",table="o",reason="r"}`:        "7x10",
		`tidegate_slot_wal_status{namespace="ill",instance="a",slot="s",status="lost"}`:  "1x10",

		`tidegate_consumers{level="ok"}`:                       "2x10",
		`tidegate_consumers{level="critical"}`:                 "0x10",
		`tidegate_consumers{namespace="ill",level="critical"}`: "4x10",
		`tidegate_consumers{namespace="ill",level="warn"}`:     "1x10",
		`tidegate_consumers{namespace="late",level="warn"}`:    "1x10",
		`tidegate_consumers{namespace="blind",level="ok"}`:     "1x10",
		`tidegate_consumers_unseen{namespace="blind"}`:         "1x10",
		`tidegate_consumers_unseen{namespace="unread"}`:        "0x10",
	} {
		input = append(input, object{"series": series, "values": values})
	}
	want := map[string]map[string]int{
		"Active instances":            {``: 1, `namespace="ill"`: 1, `namespace="gone"`: 0, `namespace="standby"`: 0},
		"Parked rows":                 {``: 0, `namespace="ill"`: 3},
		"Problems":                    {``: 0, `namespace="ill",name="nats"`: 1},
		"Gaps and other restrictions": {``: 0, `namespace="ill",name="gap"`: 1},
		"Suspended or stalled tables": {``: 0, `namespace="ill",table="t",state="suspended"`: 1},
		"Rows that nothing publishes": {``: 0, `namespace="ill",table="o",reason="r"`: 7},
		"Consumers in trouble":        {``: 0, `namespace="ill"`: 3, `namespace="late"`: 2, `namespace="blind"`: 1, `namespace="unread"`: 1},
		"WAL status of the slot":      {`namespace="ill",slot="s"`: 3},
	}
	for _, p := range panels(t) {
		for _, target := range p.Targets {
			expr, samples := everything.Replace(target.Expr), []object{}
			for labels, value := range want[p.Title] {
				samples = append(samples, object{"labels": "{" + labels + "}", "value": value})
			}
			if p.Type != "stat" {
				expr = fmt.Sprintf("(%s) < 0", expr)
			}
			queries = append(queries, object{"expr": expr, "eval_time": "10m", "exp_samples": samples})
		}
		delete(want, p.Title)
	}
	if len(want) > 0 {
		t.Errorf("tiles are missing: %v", want)
	}
	testRules(t, []object{{"interval": "1m", "input_series": input, "promql_expr_test": queries}})
}

// TestPanelsShowNoPositionAsTraffic covers histories that are too long for real processes. In each, 1,000 bytes of WAL are written a second.
func TestPanelsShowNoPositionAsTraffic(t *testing.T) {
	const (
		wal  = "Received and confirmed"
		a    = `tidegate_received_lsn{instance="a"}`
		b    = `tidegate_received_lsn{instance="b"}`
		rows = `outbox_rows_relayed_total{instance="a"}`
	)
	var tests []object
	for name, c := range map[string]struct {
		title     string
		series    map[string]string
		low, high float64
	}{
		"a takeover":               {wal, map[string]string{a: "1000000000+15000x39 stale", b: "_x40 1000600000+15000x20"}, 900, 1100},
		"a takeover and back":      {wal, map[string]string{a: "1000000000+15000x33 stale _x9 1000660000+15000x20", b: "_x34 1000510000+15000x9 stale"}, 900, 1100},
		"a standby of 0.6.0":       {wal, map[string]string{a: "1000000000+15000x39 stale", b: "0x39 1000600000+15000x20"}, 900, 1100},
		"a session that goes back": {wal, map[string]string{a: "1000000000+15000x39 1000500000 1000615000+15000x20"}, 900, 1100},
		"a restored database":      {wal, map[string]string{a: "1000000000+15000x39 500000000+15000x20"}, 0, 1100},
		"the first scrape of an old process": {"Rows stored", map[string]string{
			rows: "_x40 1000000+15x20", `tidegate_build_info{instance="a"}`: "_x40 1x20", `process_start_time_seconds{instance="a"}`: "_x40 0x20",
		}, 0.3, 1},
		"the first rows of an old process": {"Rows stored", map[string]string{
			rows: "_x40 300x20", `tidegate_build_info{instance="a"}`: "1x60", `process_start_time_seconds{instance="a"}`: "0x60",
		}, 1, 1},
	} {
		var input []object
		for series, values := range c.series {
			input = append(input, object{"series": series, "values": values})
		}
		expr := fmt.Sprintf("(%s) >= %v <= %v > bool -1", everything.Replace(queriesOf(t)[c.title]), c.low, c.high)
		query := object{"expr": expr, "eval_time": "12m", "exp_samples": []object{{"labels": "{}", "value": 1}}}
		tests = append(tests, object{"name": name, "interval": "15s", "input_series": input, "promql_expr_test": []object{query}})
	}
	testRules(t, tests)
}

// everything fills in the dashboard's variables as the choice All does.
var everything = strings.NewReplacer("$namespace", ".*", "$job", ".*", "$slot", ".*", "$__range", "6h")

// queriesOf returns the dashboard's queries. The first of a panel has its title, a further one also its letter, as in "Ages/B".
func queriesOf(t *testing.T) map[string]string {
	t.Helper()
	queries := map[string]string{}
	for _, p := range panels(t) {
		for _, target := range p.Targets {
			name := strings.TrimSuffix(p.Title+"/"+target.RefID, "/A")
			if queries[name] != "" {
				t.Fatalf("two queries are called %s", name)
			}
			queries[name] = target.Expr
		}
	}
	return queries
}
