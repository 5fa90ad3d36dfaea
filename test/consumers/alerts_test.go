package consumers_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	promtool  = "../../bin/tools/promtool"
	rulesFile = "../../deploy/prometheus/tidegate.rules.yml"
	// horizon is for how many minutes the rules are evaluated.
	horizon = 180
)

// questions are asked at the horizon. An alert lasts if it has fired in each minute but the first 20.
var questions = map[string]string{
	"alerts":        `count_over_time(ALERTS{alertstate="firing"}[4h])`,
	"pages":         `count_over_time(ALERTS{alertstate="firing",severity="critical"}[4h])`,
	"lasting alert": `count_over_time(ALERTS{alertstate="firing"}[160m]) >= 160`,
	"lasting page":  `count_over_time(ALERTS{alertstate="firing",severity="critical"}[160m]) >= 160`,
}

var (
	sampleLine = regexp.MustCompile(`(?m)^(tidegate_consumer\w+)(?:\{(.*)\})? (\S+)$`)
	answerLine = regexp.MustCompile(`\{alertname="(\w+)", consumer="([^"]+)", question="([^"]+)"\}`)
)

// answers holds the names of one consumer's alerts, by question.
type answers map[string][]string

// alerts returns, by consumer, what the shipped rules raise if the bridge's metrics stay as they are.
func (s *system) alerts() map[string]answers {
	s.Helper()
	var queries []map[string]string
	for name, expr := range questions {
		queries = append(queries, map[string]string{
			"expr":      fmt.Sprintf(`label_replace(group by (alertname, consumer) (%s), "question", %q, "", "")`, expr, name),
			"eval_time": fmt.Sprint(horizon, "m"),
		})
	}
	file := filepath.Join(s.TempDir(), "test.yml")
	must(0, os.WriteFile(file, must(json.Marshal(map[string]any{
		"rule_files":          []string{must(filepath.Abs(rulesFile))},
		"evaluation_interval": "1m",
		"tests":               []map[string]any{{"interval": "1m", "input_series": s.series(), "promql_expr_test": queries}},
	})), 0o600))

	// The queries expect nothing, so promtool fails and prints each result.
	out, err := exec.CommandContext(s.Context(), promtool, "test", "rules", file).CombinedOutput()
	if err != nil && !strings.Contains(string(out), "got:") {
		s.Fatalf("promtool, which make bin/tools/promtool installs: %v\n%s", err, out)
	}
	all := map[string]answers{}
	for _, match := range answerLine.FindAllStringSubmatch(string(out), -1) {
		alert, consumer, question := match[1], match[2], match[3]
		if all[consumer] == nil {
			all[consumer] = answers{}
		}
		all[consumer][question] = append(all[consumer][question], alert)
	}
	return all
}

// series returns the bridge's metrics of consumers as constant series for promtool, whose clock begins at 0.
func (s *system) series() (all []map[string]string) {
	_, scrape := s.bridge.Get(s, "/metrics")
	for _, match := range sampleLine.FindAllStringSubmatch(scrape, -1) {
		name, labels := match[1], match[2]
		value := must(strconv.ParseFloat(match[3], 64))
		if strings.HasSuffix(name, "_timestamp_seconds") {
			value -= float64(time.Now().Unix())
		}
		all = append(all, map[string]string{
			"series": fmt.Sprintf(`%s{job="tidegate",%s}`, name, labels),
			"values": fmt.Sprintf("%f+0x%d", value, horizon),
		})
	}
	return all
}
