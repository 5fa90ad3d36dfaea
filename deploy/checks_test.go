package deploy_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/operate/monitor"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const checksFile = "testdata/checks.json"

// recordedChecks holds the phases of each incident as a monitor sees them, by kind/name.
type recordedChecks map[string][]checkPhase

// checkPhase is what the checks of a monitor read during a phase.
type checkPhase struct {
	// Answers has /status of each process that runs. A time is advancing or standing. A number that moves is a text such as "12+" or "500-".
	Answers      map[string]any `json:"answers"`
	LoginRefused bool           `json:"login_refused,omitempty"`
	// LastPosts is what the monitor has posted, if it has ended.
	LastPosts []string `json:"last_posts,omitempty"`
}

// unaided is the name of source.unaided.
const unaided = "unaided"

func storedChecks(t *testing.T) (all recordedChecks) {
	t.Helper()
	if err := json.Unmarshal([]byte(read(t, "deploy/"+checksFile)), &all); err != nil {
		t.Fatal(err)
	}
	return all
}

// withinAnswer matches the line breaks that store leaves out, so that each answer takes one line.
var withinAnswer = regexp.MustCompile(`\n\t{5,}|\n\t{4}(\})`)

func (all recordedChecks) store(t *testing.T) {
	t.Helper()
	body, err := json.MarshalIndent(all, "", "\t")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(checksFile, append(withinAnswer.ReplaceAll(body, []byte("$1")), '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

// ask returns /status of each process that runs.
func (s *source) ask() map[string]any {
	processes := maps.Clone(s.processes)
	processes[unaided] = s.unaided

	answers := map[string]any{}
	for name, process := range processes {
		if !process.Running() {
			continue
		}
		var answer map[string]any
		_, text := process.Get(s.t, "/status")
		if err := json.Unmarshal([]byte(text), &answer); err != nil {
			s.t.Fatal(err)
		}
		delete(answer, "slot") // The monitor reads the slot itself.
		answers[name] = answer
	}
	return answers
}

// untilFound waits until a real monitor has a finding that matches a pattern, as it does in a replay.
func (s *source) untilFound(process *testkit.Process, pattern string) {
	s.until("the monitor finds "+pattern, func() bool {
		_, text := process.Get(s.t, "/alertz")
		return regexp.MustCompile(pattern).MatchString(text)
	})
}

// recordCheck adds a phase. first has the answers of a window ago, or is nil.
func (s *source) recordCheck(first map[string]any) {
	p := checkPhase{Answers: s.ask()}
	markCourses("", first, p.Answers)

	if p.Answers["monitor"] != nil {
		p.LoginRefused = s.processes["monitor"].Metric(s.t, "tidegate_connection_fault", `reason="login"`) > 0
	} else {
		for _, post := range s.chat.Posts() {
			p.LastPosts = append(p.LastPosts, post.Text)
		}
	}
	s.checks = append(s.checks, p)
}

// markCourses is course for a value in JSON. It changes last, and returns it.
func markCourses(key string, first, last any) any {
	switch value := last.(type) {
	case map[string]any:
		before, _ := first.(map[string]any)
		for key := range value {
			value[key] = markCourses(key, before[key], value[key])
		}
	case []any:
		before, _ := first.([]any)
		before = append(before, make([]any, len(value))...)
		for i := range value {
			value[i] = markCourses(key, before[i], value[i])
		}
	case float64:
		before, _ := first.(float64)
		return courseOfNumber(key, before, value)
	case string:
		if at, err := time.Parse(time.RFC3339, value); err != nil || at.IsZero() {
			return value
		}
		if first == nil || first == last {
			return standing
		}
		return advancing
	}
	return last
}

func courseOfNumber(key string, first, last float64) any {
	isAge := strings.HasSuffix(key, "_seconds") && key != "eta_seconds"
	followsClock := last-first > window.Seconds()/2 && last-first < time.Hour.Seconds() // A backdated row makes an age jump.
	switch {
	case key == "uptime_seconds", isAge && followsClock:
		return fmt.Sprintf("%.0f+", math.Ceil(last))
	case key == "rows" && last > 0 && (last < first || first == 0 && last > manyRows/10): // The first answer may be from before an import.
		return fmt.Sprintf("%.0f-", last)
	}
	return last
}

var movingNumber = regexp.MustCompile(`"\d+[+-]"`)

// decode sets answer to what a process says now, in a phase that began at some time. A number moves by one each second.
func (p checkPhase) decode(t *testing.T, process string, began time.Time, answer any) {
	t.Helper()
	body, err := json.Marshal(p.Answers[process])
	if err != nil {
		t.Fatal(err)
	}

	passed := int(time.Since(began).Seconds())
	text := movingNumber.ReplaceAllStringFunc(string(body), func(marked string) string {
		from, _ := strconv.Atoi(strings.Trim(marked, `"+-`))
		if strings.Contains(marked, "-") {
			return strconv.Itoa(max(from-passed, 0))
		}
		return strconv.Itoa(from + passed)
	})
	for mark, at := range map[string]time.Time{standing: began, advancing: time.Now()} {
		text = strings.ReplaceAll(text, strconv.Quote(mark), strconv.Quote(at.Format(time.RFC3339)))
	}

	if err := json.Unmarshal([]byte(text), answer); err != nil {
		t.Fatal(err)
	}
}

// monitorStatus is /status of a monitor.
type monitorStatus struct {
	Slots          []slotmonitor.Report `json:"slots"`
	SlotsUnknown   string               `json:"slots_unknown"`
	Backlog        *slotmonitor.Backlog `json:"backlog"`
	BacklogUnknown string               `json:"backlog_unknown"`
}

// check returns what a monitor that asks a bridge reads now, in a phase that began at some time.
func (p checkPhase) check(t *testing.T, bridge string, began time.Time) (c monitor.Check) {
	t.Helper()
	p.decode(t, bridge, began, &c.Answer)

	var seen monitorStatus
	if c.Answer == nil {
		p.decode(t, unaided, began, &seen)
		c.Backlog, c.BacklogErr = seen.Backlog, asError(seen.BacklogUnknown)
	} else {
		p.decode(t, "monitor", began, &seen)
		c.Backlog = c.Answer.Backlog
	}

	c.Slots, c.Err = seen.Slots, asError(seen.SlotsUnknown)
	if c.Err != nil {
		c.Backlog, c.LoginRefused = nil, p.LoginRefused
	}
	return c
}

var sqlState = regexp.MustCompile(`SQLSTATE (\w{5})`)

// asError returns the error that has a text, or nil for none.
func asError(text string) error {
	if text == "" {
		return nil
	}
	if state := sqlState.FindStringSubmatch(text); state != nil {
		return &pgconn.PgError{Code: state[1], Message: text}
	}
	return &exitcode.Error{Err: errors.New(text), Denied: strings.Contains(text, "may not read")}
}
