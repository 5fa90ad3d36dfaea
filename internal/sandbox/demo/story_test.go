package demo_test

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/demo"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestStoryShowsEachFailureInFewShortLines(t *testing.T) {
	const begin = `(?s)1\. Orders.*outbox\.order\..*kill -9.*has arrived.*cannot reach NATS.*`
	const end = `has arrived.*Every committed row is stored once`
	for source, want := range map[string]string{
		"wal":  begin + `retained WAL.*CRITICAL: tidegate source demo.*OUTBOX lacks.*The recovery is complete.*` + end,
		"poll": begin + end,
	} {
		t.Run(source, func(t *testing.T) {
			if source == "poll" {
				testkit.Long(t)
			}
			t.Parallel()
			code, out := testkit.PlainBinary(t).Run(t, 3*time.Minute, testkit.Call{
				Args: []string{"demo", "--story", "--rate", "200", "--source", source},
				Env:  map[string]string{"TIDEGATE_SOURCE_NAME": "production"}, // the demo's processes must not see it
			})
			if code != 0 || !regexp.MustCompile(want).MatchString(out) {
				t.Fatalf("exit code %d, want 0 and %s:\n%s", code, want, out)
			}
			if strings.Contains(out, "outbound buffer") {
				t.Errorf("status blames a buffer for the outage of NATS:\n%s", out)
			}

			lines := strings.Split(out, "\n")
			if len(lines) >= 100 {
				t.Errorf("%d lines:\n%s", len(lines), out)
			}
			for _, line := range lines {
				if utf8.RuneCountInString(line) > 80 || strings.Contains(line, "\x1b") {
					t.Errorf("too long, or not plain: %q", line)
				}
			}
		})
	}
}

func TestStoryReportsAMissingMessage(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	var cfg *config.Config
	noConsole := func(c *config.Config) (demo.Console, error) {
		cfg = c
		return nil, errors.ErrUnsupported
	}
	out := &output{onText: map[string]func(){"The audit": func() {
		if err := deleteFirstMessage(cfg); err != nil {
			t.Error(err)
		}
	}}}

	err := demo.Run(t.Context(), demo.Options{
		Story: true, Program: testkit.PlainBinary(t).Path(), Rate: 200, Source: "poll", Out: out, Progress: &output{}, Console: noConsole,
	})
	if exitcode.Code(err) != exitcode.Found || !strings.Contains(err.Error(), "missing 1") {
		t.Errorf("error %v with code %d\n%s", err, exitcode.Code(err), out)
	}
}

func TestProgramExitsWith3IfARowIsMissing(t *testing.T) {
	t.Parallel()
	p := testkit.PlainBinary(t).Start(t, testkit.Call{Args: []string{"demo", "--duration", "0", "--source", "poll"}})
	p.WaitLog(t, time.Minute, "outbox.order.")

	// Polling passes over a row that is marked as published.
	url := regexp.MustCompile(`DATABASE_URL='(.*?)'`).FindStringSubmatch(p.Log())[1]
	testkit.Exec(t, url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, published_at) VALUES ('order', '0', 'Lost', '{}', now())`)

	p.Signal(t, syscall.SIGINT)
	if code := p.Wait(t, time.Minute); code != 3 || !strings.Contains(p.Log(), "missing 1") {
		t.Errorf("exit code %d", code)
	}
}

func TestStoppedStoryLeavesNothingBehind(t *testing.T) {
	testkit.Long(t)
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			temp := openTempDir(t)
			p := testkit.PlainBinary(t).Start(t, testkit.Call{Args: []string{"demo", "--story"}, Env: map[string]string{"TMPDIR": temp}})
			p.WaitLog(t, time.Minute, "outbox.order.")
			if !hasProcess(t, temp) {
				t.Fatal("no process works in the folder")
			}

			p.Signal(t, signal)
			testkit.Eventually(t, time.Minute, func() bool {
				files, err := os.ReadDir(temp)
				return err == nil && len(files) == 0 && !p.Running() && !hasProcess(t, temp)
			}, "files and processes are gone")
		})
	}
}

// hasProcess reports whether the working directory of a process is in a folder.
func hasProcess(t *testing.T, folder string) bool {
	t.Helper()
	entries, err := os.ReadDir("/proc")
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		if dir, _ := os.Readlink("/proc/" + entry.Name() + "/cwd"); strings.HasPrefix(dir, folder+"/") {
			return true
		}
	}
	return false
}
