package deploy_test

import (
	"encoding/json"
	"flag"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const recordingsFile = "testdata/incidents.json"

var update = flag.Bool("update", false, "write "+recordingsFile+", "+checksFile+" and "+judgesFile)

// recordings holds the phases of each incident, by kind/name.
type recordings map[string][]phase

// phase holds the values of the series that the rules read, by process. A process that does not answer has none.
type phase map[string]map[string]string

// These stand for values that depend on the time.
const (
	advancing = "advancing" // a timestamp that follows the clock
	standing  = "standing"  // a timestamp that has stopped
	growing   = "growing"   // an age, or a number of rows
)

func storedRecordings(t *testing.T) (all recordings) {
	t.Helper()
	if err := json.Unmarshal([]byte(read(t, "deploy/"+recordingsFile)), &all); err != nil {
		t.Fatal(err)
	}
	return all
}

// store replaces the recording of one incident.
func store(t *testing.T, name string, phases []phase) {
	t.Helper()
	all := storedRecordings(t)
	all[name] = phases
	body, err := json.MarshalIndent(all, "", "\t")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(recordingsFile, append(body, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestRecordedIncidentsAreFresh lets every incident happen to real processes. What they export must raise the same alerts as the stored
// recordings, and consist of the same metrics.
func TestRecordedIncidentsAreFresh(t *testing.T) {
	testkit.Long(t)
	fresh := storedRecordings(t) // -run may select only some incidents
	freshChecks := storedChecks(t)
	var mu sync.Mutex
	t.Run("record", func(t *testing.T) {
		for _, kind := range sourceKinds {
			for _, in := range ofKind(kind, append([]incident{quiet, walNearLimit, firstStart, bulkImport, backdated}, incidents...)...) {
				t.Run(kind+"/"+in.name, func(t *testing.T) {
					t.Parallel()
					s := newSource(t, kind)
					if !in.unstarted {
						s.startAll()
					}
					in.happen(s)
					if in.cause != "" && s.sum("tidegate_problem_cause", `cause="`+in.cause+`"`) == 0 {
						t.Errorf("no process names the cause %s", in.cause)
					}
					if monitor := s.processes["monitor"]; monitor.Running() && !in.creeps {
						s.untilFound(monitor, in.says)
					}
					mu.Lock()
					defer mu.Unlock()
					fresh[kind+"/"+in.name] = s.phases
					freshChecks[kind+"/"+in.name] = s.checks
					if *update {
						freshChecks.store(t)
						store(t, kind+"/"+in.name, s.phases)
					}
				})
			}
		}
	})
	if t.Failed() {
		return
	}
	checkIncidents(t, fresh)
	checkMonitor(t, fresh, freshChecks)
	if got, stored := fresh.metrics(), storedRecordings(t).metrics(); !slices.Equal(got, stored) {
		t.Errorf("%s is stale: run TEST_LONG=1 go test ./deploy -run %s -update\nexported: %v\nstored:   %v", recordingsFile, t.Name(), got, stored)
	}
}

var passingMetric = regexp.MustCompile(`_total$|verified|unpublished_wait`)

// metrics returns the names of the recorded metrics of each kind of source, and the faults and the state of the processes at the end of each incident.
// It leaves out what depends on the moment of a scrape.
func (all recordings) metrics() []string {
	found := map[string]bool{}
	for name, phases := range all {
		kind, _, _ := strings.Cut(name, "/")
		for process, series := range phases[len(phases)-1] {
			found[name+" "+process+" answers"] = series != nil
			for one := range series {
				metric, _, _ := strings.Cut(one, "{")
				found[kind+" "+metric] = !passingMetric.MatchString(metric)
				if metric == "tidegate_connection_fault" {
					found[name+" "+one] = true
				}
			}
		}
	}
	maps.DeleteFunc(found, func(_ string, counts bool) bool { return !counts })
	return slices.Sorted(maps.Keys(found))
}

// window is the time between the two scrapes of a recording. It is several times the intervals of the recorded processes.
const window = 6 * time.Second

// record adds a phase. It scrapes twice, to see which ages grow and which timestamps advance.
func (s *source) record() {
	first, firstAnswers := s.scrape(), s.ask()
	<-time.After(window)
	last := s.scrape()
	s.recordCheck(firstAnswers)
	for process, series := range last {
		for name, value := range series {
			series[name] = course(name, first[process][name], value)
		}
	}
	s.phases = append(s.phases, last)
}

// recordMoment adds a phase that is too short for ages to grow.
func (s *source) recordMoment() {
	now := s.scrape()
	s.recordCheck(nil)
	for _, series := range now {
		for name, value := range series {
			if strings.Contains(name, "_timestamp_") {
				series[name] = course(name, "", value)
			}
		}
	}
	s.phases = append(s.phases, now)
}

var ageMetric = regexp.MustCompile(`_(age|heartbeat)_seconds\b`)

// course returns how a series goes on that had these values a window apart.
func course(name, first, last string) string {
	from, _ := strconv.ParseFloat(first, 64) // 0 if the series is new
	to, _ := strconv.ParseFloat(last, 64)
	isTimestamp := strings.Contains(name, "_timestamp_") && to > 0
	switch {
	case isTimestamp && to > from:
		return advancing
	case isTimestamp:
		return standing
	case ageMetric.MatchString(name) && to-from > window.Seconds()*2/3:
		return growing
	case (name == parkedMetric || strings.HasPrefix(name, storedMetric)) && to > from+2:
		return growing
	}
	return last
}

var (
	sampleLine  = regexp.MustCompile(`(?m)^((\w+)(?:\{.*\})?) (\S+)$`)
	serverLabel = regexp.MustCompile(`server="[^"]*"`)
)

func (s *source) scrape() phase {
	used := metricName.FindAllString(read(s.t, "deploy/"+rulesFile), -1)
	now := phase{}
	for name, process := range s.processes {
		now[name] = nil
		if !process.Running() {
			continue
		}
		now[name] = map[string]string{}
		_, text := process.Get(s.t, "/metrics")
		for _, m := range sampleLine.FindAllStringSubmatch(text, -1) {
			series, metric := m[1], m[2]
			value, err := strconv.ParseFloat(m[3], 64)
			if err != nil {
				s.t.Fatal(err)
			}
			switch metric { // These have labels that change with each commit or run.
			case "tidegate_build_info":
				series = metric
			case "tidegate_slot_server":
				series = serverLabel.ReplaceAllString(series, `server="recorded"`)
			}
			if slices.Contains(used, metric) {
				now[name][series] = strconv.FormatFloat(value, 'f', -1, 64) // promtool reads the + of an exponent as a step
			}
		}
	}
	return now
}
