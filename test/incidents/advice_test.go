package incidents_test

import (
	"regexp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

var (
	nextStep     = regexp.MustCompile(`(?m)^(?:Next|  what to do): (.*)$`)
	manualSQL    = regexp.MustCompile(`(?m)^ +\d+\. you: .*\n +(.*;)$`)
	namedCommand = regexp.MustCompile(`tidegate (?:run|status|doctor|recover|accept|verify)\b(?: --[a-z-]+)*`)
)

// stepIn returns the last step that an output advises, or "".
func stepIn(out string) string {
	all := nextStep.FindAllStringSubmatch(out, -1)
	if all == nil {
		return ""
	}
	return all[len(all)-1][1]
}

// followAdvice ends an incident without its guide. It begins with tidegate status, and takes the step that each output ends with, until
// the bridge publishes. No step may be advised twice.
func (s *system) followAdvice() {
	s.Helper()
	out, _ := s.runLine("tidegate status")
	taken := map[string]bool{}
	for resolved := false; !resolved; {
		s.Log(out)
		step := stepIn(out)
		if step == "" || taken[step] {
			s.Fatalf("the incident is not over, and the output has no new step:\n%s", out)
		}
		taken[step] = true
		for _, statement := range manualSQL.FindAllStringSubmatch(out, -1) {
			testkit.Exec(s.T, s.URL, statement[1])
		}
		out, resolved = s.take(step)
	}
}

// take carries out a step. It returns what the operator reads next, or that the bridge publishes again.
func (s *system) take(step string) (out string, resolved bool) {
	s.Helper()
	line := namedCommand.FindString(step)
	switch {
	case strings.HasPrefix(step, "raise the limit") && strings.Contains(step, "max_msgs"):
		s.editStream([]string{env.Stream, "--force", "--max-msgs=-1"})
		return s.awaitOutcome()
	case line == "tidegate run":
		s.bridge = s.Launch(s.T)
		return s.awaitOutcome()
	case line == "":
		s.Fatalf("the test cannot carry out %q", step)
	}
	out, code := s.runLine(line)
	changes := strings.Contains(line, "--yes")
	if code == 0 && !changes {
		s.Fatalf("%q was advised, but finds nothing wrong:\n%s", line, out)
	}
	return out, false
}

// awaitOutcome waits until the bridge has published new rows, or has ended. Then it returns the bridge's output.
func (s *system) awaitOutcome() (out string, resolved bool) {
	s.Helper()
	before, _ := s.Stored()
	testkit.Eventually(s.T, timeout, func() bool {
		stored, _ := s.Stored()
		resolved = stored > before
		return resolved || !s.bridge.Running()
	}, "the bridge publishes or ends")
	return s.bridge.Log(), resolved
}

// checkErrorAdvice runs the command that the error of an ended bridge advises, which must see the incident and know a further step.
func (s *system) checkErrorAdvice() {
	s.Helper()
	if s.bridge.Running() || s.bridge.Wait(s.T, timeout) <= 0 { // A bridge that was killed has no exit code.
		return
	}
	step := stepIn(s.bridge.Log())
	out, _ := s.take(step)
	further := stepIn(out)
	if further == "" || further == step {
		s.Fatalf("%q leads no further:\n%s", step, out)
	}
}
