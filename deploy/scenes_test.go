package deploy_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// A scene is quiet for some steps. Then each phase of its incidents takes one step, and the last phase lasts.
const (
	quietSteps      = 3
	incidentMinutes = quietSteps + 20
)

// scene is what Prometheus scrapes from one source.
type scene struct {
	name   string
	before phase
	phases []phase
	// pods selects the labels of Kubernetes, where the namespace tells sources apart. With static targets, the job does.
	pods bool
}

// scene combines recordings: each incident changes the series that it has changed when it happened alone. A process is down if it is in any.
func (all recordings) scene(kind string, together ...incident) scene {
	s := scene{name: kind, before: all[kind+"/"+quiet.name][0]}
	length := 0
	for _, in := range together {
		s.name += "." + in.name
		length = max(length, len(all[kind+"/"+in.name]))
	}
	for i := range length {
		now := phase{}
		for process, series := range s.before {
			now[process] = maps.Clone(series)
		}
		for _, in := range together {
			recorded := all[kind+"/"+in.name]
			now.apply(s.before, recorded[min(i, len(recorded)-1)])
		}
		s.phases = append(s.phases, now)
	}
	return s
}

// apply makes the changes that lead from one phase to another.
func (p phase) apply(from, to phase) {
	for process, series := range p {
		if series == nil || to[process] == nil {
			p[process] = nil
			continue
		}
		for name := range from[process] {
			if to[process][name] == "" {
				delete(series, name)
			}
		}
		for name, value := range to[process] {
			if value != from[process][name] {
				series[name] = value
			}
		}
	}
}

// input returns the series of a scene in the format of promtool.
func (s scene) input(minutes, step int) (all []object) {
	for process := range s.phases[0] {
		target := fmt.Sprintf(`job=%q,instance=%q`, s.name, process)
		if s.pods {
			target = fmt.Sprintf(`namespace=%q,job="tidegate",instance=%q,pod=%[2]q,service="tidegate",endpoint="metrics"`, s.name, process)
		}
		names := map[string]bool{"up": true}
		for _, p := range append([]phase{s.before}, s.phases...) {
			for name := range p[process] {
				names[name] = true
			}
		}
		for name := range names {
			metric, labels, _ := strings.Cut(strings.TrimSuffix(name, "}"), "{")
			all = append(all, object{"series": metric + "{" + target + "," + labels + "}", "values": s.values(process, name, minutes, step)})
		}
	}
	return all
}

func (s scene) values(process, name string, minutes, step int) string {
	var values []string
	for i := 0; i*step <= minutes; i++ {
		series := s.before[process]
		if i >= quietSteps {
			series = s.phases[min(i-quietSteps, len(s.phases)-1)][process]
		}
		now, began := i*step*60, quietSteps*step*60
		value := series[name]
		switch {
		case name == "up":
			value = strconv.Itoa(min(len(series), 1))
		case value == "":
			value = "stale"
		case value == advancing:
			value = strconv.Itoa(now)
		case value == standing:
			value = strconv.Itoa(began)
		case value == growing:
			value = strconv.Itoa(max(now-began, 0))
		}
		values = append(values, value)
	}
	return strings.Join(values, " ")
}

// outcome holds the sorted names of a scene's alerts. A name is repeated if several alerts have it.
type outcome struct {
	ever, atEnd []string
	pagesAtEnd  bool
}

// evaluate runs the rules over scenes every step minutes, and returns the outcome of each scene that has raised an alert.
func evaluate(t *testing.T, scenes []scene, minutes, step int) map[string]outcome {
	t.Helper()
	return evaluateWith(t, shippedRules(t), scenes, minutes, step)
}

// evaluateWith is evaluate for the text of other rules.
func evaluateWith(t *testing.T, rules string, scenes []scene, minutes, step int) map[string]outcome {
	t.Helper()
	interval := time.Duration(step) * time.Minute
	run := ruleRun{rules: rules, inputEvery: interval, evaluateEvery: interval, length: time.Duration(minutes) * time.Minute}
	for _, s := range scenes {
		run.input = append(run.input, s.input(minutes, step)...)
	}

	const firing = `ALERTS{alertstate="firing"}`
	return outcomes(run.ask(t, firing+` or label_replace(count_over_time(`+firing+`[1d]), "ever", "yes", "", "")`))
}

func outcomes(alerts []sample) map[string]outcome {
	all := map[string]outcome{}
	for _, alert := range alerts {
		labels := alert.labels
		name := labels["job"]
		if labels["namespace"] != "" {
			name = labels["namespace"]
		}
		o := all[name]
		if labels["ever"] != "" {
			o.ever = append(o.ever, labels["alertname"])
		} else {
			o.atEnd = append(o.atEnd, labels["alertname"])
			o.pagesAtEnd = o.pagesAtEnd || labels["severity"] == "critical"
		}
		slices.Sort(o.ever)
		slices.Sort(o.atEnd)
		all[name] = o
	}
	return all
}
