// Package transcripts_test runs every command as a user types it, in a pipe and on a terminal, and compares the output with the files in
// testdata. After a change of wording, run it with -update, and read the difference.
package transcripts_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var update = flag.Bool("update", false, "write the files in testdata")

func TestMain(m *testing.M) { testkit.Main(m) }

// session is a folder in which a user types commands, and the servers that they use.
type session struct {
	t        *testing.T
	terminal bool
	dir      string
	pg       *testkit.PG
	nats     *testkit.NATSServer
	url      string
	// toReal replaces the addresses that the transcripts show by those of this run, and toShown does the reverse.
	toReal, toShown *strings.Replacer

	want, got []string // one transcript for each command
}

// differsSince names the stories that have transcripts of their own from a version of PostgreSQL on. To update those, set POSTGRES_BIN.
var differsSince = map[string]int{"failover": 17, "lost-slot": 17, "tables": 18}

// tell runs a story twice: in a pipe and on a terminal.
func tell(t *testing.T, name string, story func(*session)) {
	t.Parallel()
	for _, mode := range []string{"pipe", "terminal"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s, variant := newSession(t, mode == "terminal"), ""
			since := differsSince[name]
			if since > 0 && testkit.Value[int](t, s.url, "SELECT current_setting('server_version_num')::int / 10000") >= since {
				variant = ".pg" + strconv.Itoa(since)
			}
			file := filepath.Join("testdata", name+variant+"."+mode+".txt")
			if !*update {
				s.want = transcriptsIn(t, file)
			}
			story(s)
			if *update {
				if err := os.WriteFile(file, []byte(strings.Join(s.got, "\n")), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if len(s.got) != len(s.want) {
				t.Errorf("%s has %d commands, and %d were run", file, len(s.want), len(s.got))
			}
		})
	}
}

func transcriptsIn(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`(?ms)^\$ .*?^\[exit code \d\]\n`).FindAllString(string(text), -1)
}

func newSession(t *testing.T, terminal bool) *session {
	t.Helper()
	s := &session{t: t, terminal: terminal, dir: t.TempDir(), pg: testkit.Postgres(t), nats: testkit.NATS(t)}
	testkit.Exec(t, s.pg.URL("postgres"), "CREATE DATABASE shop")
	s.url = s.pg.URL("shop")
	server, err := url.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	var forth, back []string
	for shown, here := range map[string]string{
		"127.0.0.1:5432": server.Host, "127.0.0.1:4222": s.nats.Address(), "127.0.0.1:9464": "127.0.0.1:" + strconv.Itoa(port), "/srv/shop": s.dir,
	} {
		forth, back = append(forth, shown, here), append(back, here, shown)
	}
	s.toReal, s.toShown = strings.NewReplacer(forth...), strings.NewReplacer(back...)
	if err := os.Symlink(testkit.Binary(t).Path(), filepath.Join(s.dir, "tidegate")); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *session) env() []string {
	return []string{
		"HOME=" + s.dir, "PATH=" + s.dir + ":" + os.Getenv("PATH"), "TERM=xterm", "LANG=C.UTF-8", "TZ=UTC", "TMPDIR=" + s.dir,
		s.toReal.Replace("TIDEGATE_HTTP_LISTEN=127.0.0.1:9464"),
	}
}

// run returns the output and the exit code of a command line.
func (s *session) run(line string, terminal bool) (string, int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), testkit.Patience(2*time.Minute))
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+s.toReal.Replace(line))
	cmd.Dir, cmd.Env = s.dir, s.env()
	var out bytes.Buffer
	if terminal {
		cmd.Stdin = strings.NewReader("") // questions stay open
		screen, err := pty.StartWithAttrs(cmd, &pty.Winsize{Cols: 100, Rows: 40}, nil)
		if err != nil {
			s.t.Fatal(err)
		}
		defer screen.Close()
		_, _ = io.Copy(&out, screen) // it ends with EIO
	} else {
		cmd.Stdout, cmd.Stderr = &out, &out
		if err := cmd.Start(); err != nil {
			s.t.Fatal(err)
		}
	}
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() < 0 {
		s.t.Fatalf("%s: %v\n%s", line, err, &out)
	}
	return out.String(), cmd.ProcessState.ExitCode()
}

func (s *session) transcript(line string) string {
	s.t.Helper()
	out, code := s.run(line, s.terminal)
	return fmt.Sprintf("$ %s\n%s[exit code %d]\n", line, steady(s.toShown.Replace(onScreen(out))), code)
}

// matches reports whether a transcript is the next one of the file. Values differ in width, so spaces and a terminal's line breaks may differ.
func (s *session) matches(got string) bool {
	if *update {
		return true
	}
	space := regexp.MustCompile(` +`)
	if s.terminal {
		space = regexp.MustCompile(`\s+`)
	}
	return len(s.got) < len(s.want) && space.ReplaceAllString(got, " ") == space.ReplaceAllString(s.want[len(s.got)], " ")
}

func (s *session) keep(got string) {
	s.t.Helper()
	if !s.matches(got) {
		s.t.Fatalf("got\n%s\nwant\n%s", got, strings.Join(s.want[min(len(s.got), len(s.want)):min(len(s.got)+1, len(s.want))], ""))
	}
	s.got = append(s.got, got)
}

// do runs a command once.
func (s *session) do(line string) {
	s.t.Helper()
	s.keep(s.transcript(line))
}

// look runs a command that changes nothing. Like a user, it repeats the command while the bridge catches up.
func (s *session) look(line string) {
	s.t.Helper()
	got := s.transcript(line)
	for end := time.Now().Add(testkit.Patience(30 * time.Second)); !s.matches(got) && time.Now().Before(end); {
		got = s.transcript(line)
	}
	s.keep(got)
}

// quietly runs a command that has a transcript elsewhere, and returns its output.
func (s *session) quietly(line string) string {
	s.t.Helper()
	out, code := s.run(line, false)
	if code != 0 {
		s.t.Fatalf("%s ends with %d:\n%s", line, code, out)
	}
	return out
}

// await waits until the JSON of tidegate status matches a pattern.
func (s *session) await(pattern string) {
	s.t.Helper()
	testkit.Eventually(s.t, time.Minute, func() bool {
		out, _ := s.run("tidegate status --json", false)
		return regexp.MustCompile("(?s)" + pattern).MatchString(out)
	}, "status matches %s", pattern)
}

func (s *session) sql(statements string) {
	s.t.Helper()
	testkit.Exec(s.t, s.url, statements)
}

func (s *session) write(name, text string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(s.toReal.Replace(text)), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// start runs the bridge until it has logged a text. It begins no round of verification, whose result would depend on the clock.
func (s *session) start(logged string) *testkit.Process {
	s.t.Helper()
	p := testkit.Command(s.t, s.env(), "sh", "-c", "cd && TIDEGATE_SLOT_VERIFY_INTERVAL=1h exec tidegate run")
	p.WaitLog(s.t, time.Minute, logged)
	return p
}
