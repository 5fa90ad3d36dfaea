package chaos_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// fixAgain is how long a problem may still be shown after its fix, before the operator tries that again.
const fixAgain = 4 * time.Second

var printedSQL = regexp.MustCompile(`(?m)(?:^|to fix it:|what to do:) *((?:SET|GRANT|ALTER|CREATE) .*)`)

// repair follows the printed fixes until every table streams. Then it pauses the application, and goes on until the consumers are right.
func (s *migrations) repair() {
	s.t.Helper()
	tried, deadline := map[string]time.Time{}, testkit.NewDeadline(fixPatience)
	until := func(wrong func() string) {
		for ; ; s.pass(200 * time.Millisecond) {
			left := s.followFixes(tried)
			if s.checkMessages(); left == "" {
				left = wrong()
			}
			if s.t.Failed() {
				s.t.FailNow()
			} else if left == "" {
				return
			} else if deadline.Passed(1) {
				s.t.Fatalf("after following the printed fixes for %v: %s", fixPatience, left)
			}
		}
	}
	until(func() string { return "" })
	s.paused.Lock()
	defer s.paused.Unlock()
	until(s.difference)
	s.mayExit = false
	s.note("the consumers equal the tables")
}

// followFixes does once what the bridge tells the operator. It returns what was not in order, or "".
func (s *migrations) followFixes(tried map[string]time.Time) (left string) {
	if s.exited() {
		words := lastWords(s.process)
		s.note("the bridge has exited with code %d: %s", s.process.Wait(s.t, patience), words)
		s.process = nil
		s.follow(nil, words)
		s.startBridge()
		return words
	}
	var status struct {
		Tables []struct{ Table, State, Problem string }
		Saved  bool `json:"tables_from_checkpoint"`
	}
	out, err := s.tidegate("status", "--json")
	if json.Unmarshal([]byte(out), &status) != nil || status.Saved || len(status.Tables) != len(s.relations) {
		return fmt.Sprintf("no active bridge reports on the tables: %v %s", err, out)
	}
	for _, table := range status.Tables {
		if table.State == "streaming" {
			continue
		}
		problem := fmt.Sprintf("%s is %s: %s\n", table.Table, table.State, table.Problem)
		if left += problem; table.Problem == "" || time.Since(tried[problem]) < fixAgain {
			continue
		}
		s.note("status: %s", problem)
		for _, r := range s.relations {
			if table.Table == "public."+r.name {
				s.follow(r, table.Problem)
			}
		}
		tried[problem] = time.Now()
	}
	return left
}

// follow carries out the fixes that a text names. r is the table that the text is about, or nil. A fix may fail, as when it needs the
// fix of another table first.
func (s *migrations) follow(r *relation, text string) {
	s.runPrintedSQL(text)
	if strings.Contains(text, "tidegate recover") {
		out, err := s.tidegate("recover", "--yes", "--timeout", "20s")
		s.note("  fix: tidegate recover --yes: %v\n%s", err, out)
		if err != nil {
			s.runPrintedSQL(out + err.Error())
		}
	}
	if r == nil {
		return
	}
	if strings.Contains(text, "tidegate snapshot") {
		_, err := s.tidegate("snapshot", "public."+r.name)
		s.note("  fix: tidegate snapshot: %v", err)
	}
	if strings.Contains(text, "tables[].columns") {
		maps.DeleteFunc(r.listed, func(_, from string) bool { return !r.has(from) })
	}
	if strings.Contains(text, "correct tables[].only") {
		maps.DeleteFunc(r.only, func(name string, _ []string) bool { return strings.Contains(text, "column "+name) })
	}
	if strings.Contains(text, "tables[].geometry") {
		if r.geometry = r.place; r.place == "" {
			r.geometry = "none"
		}
	}
	s.configure()
}

func (s *migrations) runPrintedSQL(text string) {
	for _, found := range printedSQL.FindAllStringSubmatch(text, -1) {
		s.note("  fix: %s: %v", found[1], s.psql(found[1]))
	}
	if strings.Contains(text, "init --sql") {
		s.runInitSQL()
	}
}

func (s *migrations) runInitSQL() {
	sql, err := s.tidegate("init", "--sql")
	s.check(err)
	s.note("  fix: tidegate init --sql | psql: %v", s.psql(sql))
}

func (s *migrations) psql(sql string) error {
	_, err := s.command(sql, filepath.Join(s.bin, "psql"), "-qX", "-v", "ON_ERROR_STOP=1", s.URL)
	return err
}

func (s *migrations) tidegate(args ...string) (string, error) {
	return s.command("", s.Program.Path(), append(args, "--config", testkit.ConfigFile(s.t, s.Config, nil))...)
}

// command runs a program and returns its standard output. The error has the rest.
func (s *migrations) command(input, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), testkit.Patience(fixPatience))
	defer cancel()
	var complaints strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Stdin, cmd.Stderr = []string{"TIDEGATE_HTTP_LISTEN=" + s.listen}, strings.NewReader(input), &complaints
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", filepath.Base(program), err, &complaints)
	}
	return string(out), err
}

// lastWords returns the error with which a bridge has exited, and its hint.
func lastWords(p *testkit.Process) string {
	lines := strings.Split(strings.TrimSpace(p.Log()), "\n")
	from := len(lines) - 1
	for from > 0 && !strings.HasPrefix(lines[from], "{") {
		from--
	}
	return strings.Join(lines[from:], "\n")
}
