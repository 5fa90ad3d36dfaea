package docs_test

import (
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// step is one sh block of the tutorial.
type step struct {
	prose  string         // since the previous step
	script string         // its comment says whether it keeps running, or with which exit code it ends
	output *regexp.Regexp // of the text block that follows it
}

var (
	exitCodeComment = regexp.MustCompile(`# exits with code (\d)`)
	// onlyLooks matches the steps that change nothing. A reader repeats them until the bridge has caught up.
	onlyLooks = regexp.MustCompile(`^(tidegate explain .*|tidegate parked)\n$`)
)

// TestTutorialLeadsThroughBothIncidents runs the page's sh blocks, and expects its text blocks. Blocks without a language prepare and remove the
// folder and the servers, which the test does by its own means.
func TestTutorialLeadsThroughBothIncidents(t *testing.T) {
	t.Parallel()
	pg, nats, sh := testkit.Postgres(t), testkit.NATS(t), newShell(t)
	server, err := url.Parse(pg.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	addresses := strings.NewReplacer("127.0.0.1:5544", server.Host, "127.0.0.1:4244", nats.Address(), "127.0.0.1:8080", sh.saveEndpoint())
	steps := readSteps(addresses.Replace(read(t, "tutorial.md")))
	if len(steps) < 15 || !strings.HasPrefix(steps[0].script, "export ") {
		t.Fatalf("found %d steps, of which the first must set the variables", len(steps))
	}
	terminal := steps[0].script + "set -e\n"
	var bridge *testkit.Process
	for _, s := range steps[1:] {
		if strings.Contains(s.prose, "Stop the bridge with Ctrl-C") {
			bridge.Signal(t, syscall.SIGINT)
			bridge.Wait(t, time.Minute)
		}
		switch {
		case strings.Contains(s.script, "# keeps running"):
			p := sh.start(terminal + "exec " + s.script)
			if strings.HasPrefix(s.script, "tidegate run") {
				bridge = p
			}
			testkit.Eventually(t, time.Minute, func() bool { return s.output.MatchString(p.Log()) }, "%s prints %s", s.script, s.output)
		case onlyLooks.MatchString(s.script):
			testkit.Eventually(t, time.Minute, func() bool {
				p := sh.start(terminal + s.script)
				return p.Wait(t, time.Minute) == 0 && s.output.MatchString(p.Log())
			}, "%s prints %s", s.script, s.output)
		default:
			code := 0
			if m := exitCodeComment.FindStringSubmatch(s.script); m != nil {
				code, _ = strconv.Atoi(m[1]) // one digit
			}
			sh.want(terminal+s.script, code, s.output.String())
		}
	}
}

func readSteps(page string) []step {
	var steps []step
	end := 0
	for _, at := range fenced.FindAllStringSubmatchIndex(page, -1) {
		switch language, text := page[at[2]:at[3]], page[at[4]:at[5]]; language {
		case "sh":
			steps = append(steps, step{prose: page[end:at[0]], script: text, output: regexp.MustCompile("")})
			end = at[1]
		case "text":
			steps[len(steps)-1].output = excerpt(text)
		}
	}
	return steps
}

// excerpt matches an output that has these whole lines in this order. In a line, … stands for any text.
func excerpt(text string) *regexp.Regexp {
	var lines []string
	for line := range strings.Lines(text) {
		lines = append(lines, "^"+strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSuffix(line, "\n")), "…", ".*")+" *$")
	}
	return regexp.MustCompile("(?m)" + strings.Join(lines, "(?s:.*)"))
}
