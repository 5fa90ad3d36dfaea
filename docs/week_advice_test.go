package docs_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// do runs a command until it succeeds. After a refusal it follows the advice, and the test fails if that refusal comes again.
func (w *week) do(line string) {
	w.t.Helper()
	var refusals []string
	for {
		refusal := w.try(line)
		if refusal == "" {
			return
		}

		unsalted := regexp.MustCompile(`SCRAM-\S+`).ReplaceAllString(refusal, "")
		if slices.Contains(refusals, unsalted) || len(refusals) > 8 {
			w.t.Fatalf("the advice has not cured this:\n%s", refusal)
		}
		refusals = append(refusals, unsalted)
		line = w.follow(line, refusal)
	}
}

// try runs a command once, and returns its first refusal with the advice, or "". A command that does not end is left running once it works.
func (w *week) try(line string) (refusal string) {
	w.t.Helper()
	if command := submatch(`^tidegate (\w+)`, line); w.addresses[command] != "" {
		return w.tryToStart(command, line)
	}

	var p *testkit.Process
	var code int
	run := func() {
		p = w.startAsNATSUser(line)
		code = p.Wait(w.t, 2*time.Minute)
	}
	if strings.Contains(line, "| psql") {
		w.administer(run)
	} else {
		run()
	}

	w.t.Logf("$ %s\n%s", line, p.Log())
	w.printed = p.Log()
	if code == 0 {
		return ""
	}
	return firstRefusal(p.Log())
}

func (w *week) tryToStart(command, line string) (refusal string) {
	w.t.Helper()
	address, path := w.addresses[command], "/readyz"
	switch command {
	case "monitor":
		path = "/alertz"
	case "deliver": // the shell's variable has the bridge's port
		line = "env TIDEGATE_HTTP_LISTEN=" + address + " " + line
	}

	p := w.startAsNATSUser("exec " + line)
	w.running[command] = p
	testkit.Eventually(w.t, time.Minute, func() bool {
		if !p.Running() {
			refusal = firstRefusal(p.Log())
			return true
		}
		refusal = loggedAdvice(p.Log())
		const firstRows = 6 // a bridge can be ready before it has read a geometry
		return refusal != "" || answers(address+path) && w.stored() >= firstRows
	}, "%s works, or says what to do", line)

	w.t.Logf("$ %s\n%s", line, p.Log())
	if refusal != "" {
		w.stop(command)
	}
	return refusal
}

func answers(address string) bool {
	answer, err := http.Get("http://" + address)
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	return answer.StatusCode == http.StatusOK
}

// stored returns the number of messages in the stream.
func (w *week) stored() uint64 {
	stream, err := w.js.Stream(w.t.Context(), "OUTBOX")
	if err != nil {
		return 0
	}
	return stream.CachedInfo().State.Msgs
}

func (w *week) stop(command string) {
	p := w.running[command]
	_ = syscall.Kill(p.PID(), syscall.SIGTERM) // it may have ended
	p.Wait(w.t, time.Minute)
	delete(w.running, command)
}

// firstRefusal cuts an output down to the doctor's first failure, or to the error of psql or of another command.
func firstRefusal(output string) string {
	for _, pattern := range []string{`(?m)^(fail .*\n(?: .*\n)*)`, `(?ms)^(ERROR: .*)`, `(?ms)^(tidegate: .*)`} {
		if refusal := submatch(pattern, output); refusal != "" {
			return refusal
		}
	}
	return "an unknown refusal:\n" + output
}

// loggedAdvice returns the advice of the first log record that warns of a failure and has some, or "".
func loggedAdvice(log string) string {
	for line := range strings.Lines(log) {
		var record struct{ Level, Error, Hint string }
		warns := json.Unmarshal([]byte(line), &record) == nil && record.Level == "WARN"
		if warns && record.Error != "" && record.Hint != "" {
			return record.Hint
		}
	}
	return ""
}

// errOutOfReach means that an advice needs a role, a setting or an address that only the provider has.
var errOutOfReach = errors.New("the user cannot do that")

// reading is a form of advice that the user understands. follow gets the groups of the pattern, and may change the refused command.
type reading struct {
	pattern string
	follow  func(line *string, groups []string) error
}

// follow does what a refusal advises first, and returns the command to run then. It goes on to a later advice only if the user cannot
// follow the earlier one, and the refusal has said that this may be up to the provider.
func (w *week) follow(line, refusal string) string {
	w.t.Helper()
	for rest := refusal; ; {
		r, at := firstReading(w.readings(refusal), rest)
		if at == nil {
			w.t.Fatalf("no advice can be followed:\n%s", refusal)
		}

		err := r.follow(&line, regexp.MustCompile(r.pattern).FindStringSubmatch(rest))
		if err == nil {
			return line
		}
		if !strings.Contains(refusal, "your provider") {
			w.t.Fatalf("the advice fails with %q, and does not name the provider:\n%s", err, refusal)
		}
		rest = rest[at[1]:]
	}
}

func firstReading(readings []reading, text string) (first reading, at []int) {
	for _, r := range readings {
		if found := regexp.MustCompile(r.pattern).FindStringIndex(text); found != nil && (at == nil || found[0] < at[0]) {
			first, at = r, found
		}
	}
	return first, at
}

func (w *week) readings(refusal string) []reading {
	const statement = `(?:GRANT|ALTER|CREATE|DO) `
	return []reading{
		{`Run this script again as (\w+),`, func(line *string, role []string) error {
			return errors.Join(w.grantFurther(refusal), w.repeatAs(line, role))
		}},
		{`Create role (\w+) in the console first`, w.createInConsole},
		{`heroku pg:credentials:create --name (\w+)`, w.createWithCLI},
		{`Repeat tidegate init --sql with (--role \w+)`, func(line *string, flag []string) error {
			*line = strings.Replace(*line, "--sql", "--sql "+flag[1], 1)
			return nil
		}},
		{`run tidegate maintain as the table's owner, (\w+),`, func(line *string, owner []string) error {
			*line = "tidegate maintain --postgres-url '" + w.loginAt(w.endpoint, owner[1]) + "'"
			return nil
		}},
		{`name role (\w+) in --admin-url`, w.repeatAs},
		{`run this as role (\w+), and then repeat this command: (.*)`, w.runAsNamed},
		{`fix: as ([\w' ]+), run:((?:\n +fix: ` + statement + `.*)+)`, w.runAsNamed},
		{`Have (.*) run this, then run this \w+ again:\n((?:\s*` + statement + `.*;\n)+)`, w.runAsNamed},
		{`as ([\w' ]+), run: ((?:` + statement + `(?:[^;.\n]|\.\S)+;? ?)+)`, w.runAsNamed}, // up to the end of the sentence
		{`raise max_\w+|set the parameter`, func(*string, []string) error { return errOutOfReach }},
		{`postgres\.replication_url`, w.connectDirectly},
		{`source\.kind: poll`, w.pollInstead},
		{`run the output of tidegate init --sql`, func(*string, []string) error { w.do(w.grants); return nil }},
		{`.*repeat your first tidegate init with.*`, func(line *string, advice []string) error {
			if !strings.Contains(refusal, "overwrites") {
				w.t.Errorf("the advice does not say that it overwrites the file:\n%s", refusal)
			}
			w.first = newcomer{first: w.first}.repeat(advice[0])
			w.do(w.first)
			*line = w.grants
			if w.Brand == planetScale { // as the next step of init says
				*line = strings.Replace(w.grants, "--sql", "--sql --role "+w.bridgeRole(), 1)
			}
			return nil
		}},
	}
}

// grantFurther runs the grants that a stop of the SQL names for its later parts.
func (w *week) grantFurther(refusal string) (err error) {
	for _, advice := range regexp.MustCompile(`also needs this from role (\w+):\n((?:GRANT .*;\n)+)`).FindAllStringSubmatch(refusal, -1) {
		err = errors.Join(err, w.runAs(advice[1], advice[2]))
	}
	return err
}

func (w *week) repeatAs(line *string, role []string) error {
	*line = regexp.MustCompile(`(ADMIN|APP)_URL`).ReplaceAllString(*line, strings.ToUpper(role[1])+"_URL")
	return nil
}

// runAsNamed runs statements as a role that is named or described. The administrator is the only one that a description can fit.
func (w *week) runAsNamed(_ *string, advice []string) error {
	role, sql := advice[1], strings.ReplaceAll(advice[2], "fix: ", "")
	if strings.Contains(role, " ") {
		role = "admin"
	}
	return w.runAs(role, sql)
}

func (w *week) connectDirectly(*string, []string) error {
	if w.OnlyPooled {
		return errOutOfReach
	}
	return w.addKey("postgres", "replication_url: "+w.loginAt(w.provider, w.bridgeRole()))
}

func (w *week) pollInstead(*string, []string) error {
	if err := w.addKey("source", "kind: poll"); err != nil {
		return err
	}
	w.do(w.grants)
	return nil
}

func (w *week) addKey(group, key string) error {
	w.t.Logf("%s.%s", group, key)
	file := filepath.Join(w.sh.dir, "tidegate.yaml")
	heading := "\n" + group + ":\n"
	return os.WriteFile(file, []byte(strings.Replace(read(w.t, file), heading, heading+"  "+key+"\n", 1)), 0o600)
}
