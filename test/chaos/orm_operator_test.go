package chaos_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// stallTime is how long the operator watches events that do not move, before asking the bridge why.
const stallTime = time.Second

var (
	// printedStatement finds a statement anywhere in a hint.
	printedStatement = regexp.MustCompile(`\b(?:GRANT|ALTER TABLE|CREATE INDEX|UPDATE [^;\n]+ SET) [^;\n]+`)
	// failedCheck finds a failure in the output of doctor, with its fixes.
	failedCheck = regexp.MustCompile(`(?m)^fail .*\n(?: .*\n)*`)
	// parkedRow finds the number of a parked row in a list, and printedRetry the command that retries one.
	parkedRow    = regexp.MustCompile(`(?m)^(\d+) +parked `)
	printedRetry = regexp.MustCompile(`tidegate (parked retry \d+)`)
	// warnsOfTypes finds the warning that an index is in the way of a change of type.
	warnsOfTypes = regexp.MustCompile(`(?is)drop.*type|type.*drop`)
)

// commit runs one transaction of a migration. It may fail only for an index of ours whose comment warns of that. The operator then
// drops that index, repeats the transaction, and creates the index again.
func (s *ormApp) commit(sql string) {
	s.t.Helper()
	s.note("  %s", sql)
	transaction := "BEGIN; " + sql + "; COMMIT"
	failure := s.psql(transaction)
	if failure == nil {
		return
	}

	s.note("  the migration fails: %v", failure)
	const ours = `SELECT ARRAY[indexrelid::regclass::text, coalesce(obj_description(indexrelid), '')] FROM pg_index
		WHERE NOT indisprimary AND strpos($1, 'ALTER TABLE ' || indrelid::regclass || ' ') > 0`
	indexes := testkit.Column[[]string](s.t, s.URL, ours, sql)
	if len(indexes) == 0 || strings.Contains(failure.Error(), "deadlock") {
		s.t.Fatalf("the migration fails, and not for an index: %v", failure)
	}
	for _, index := range indexes {
		name, comment := index[0], index[1]
		if !warnsOfTypes.MatchString(comment) {
			s.t.Errorf("the migration fails, and the comment of %s has not warned of that: %q", name, comment)
		}
		s.note("  fix: DROP INDEX %s", name)
		s.check(s.psql("DROP INDEX " + name))
	}
	s.check(s.psql(transaction))
	s.runInitSQL()
}

// awaitReaction lets the bridge meet a schema that is half migrated. It waits until the bridge has published all events, has exited or stalls.
func (s *ormApp) awaitReaction() {
	s.t.Helper()
	left, movedAt := -1, time.Now()
	for ; left != 0 && !s.exited() && time.Since(movedAt) < stallTime; s.pass(20 * time.Millisecond) {
		if now := s.left(ormOutboxes...); now != left {
			left, movedAt = now, time.Now()
		}
	}
}

// catchUp follows the printed fixes until every event is stored.
func (s *ormApp) catchUp() {
	s.t.Helper()
	var words string
	for deadline := testkit.NewDeadline(fixPatience); ; {
		s.awaitReaction()
		left := s.left(ormOutboxes...)
		if left == 0 && !s.exited() {
			s.note("every event is stored")
			return
		}
		if deadline.Passed(left) {
			s.t.Fatalf("%d events are not stored after following the printed fixes for %v: %s", left, fixPatience, words)
		}

		words = s.complaint()
		s.note("%d events are not stored: %s", left, words)
		if strings.Contains(words, "An outbox is stopped") && !strings.Contains(words, "cannot publish") {
			s.write()
			s.flows("the untouched outbox is published", func() bool { return s.left("outbox") == 0 })
		}
		s.followHint(words)
		s.startBridge()
	}
}

// complaint returns what an exited bridge has said last, or what status says about a running one, with the failed checks or the parked rows that it refers to.
func (s *ormApp) complaint() string {
	if !s.exited() {
		out, _ := s.tidegate("status")
		if strings.Contains(out, "Next: tidegate doctor") {
			findings, _ := s.tidegate("doctor")
			out += strings.Join(failedCheck.FindAllString(findings, -1), "")
		}
		if strings.Contains(out, "Next: tidegate parked") {
			out += s.showParked()
		}
		return out
	}
	words := lastWords(s.process)
	s.process = nil
	var line struct{ Error, Hint string }
	if json.Unmarshal([]byte(words), &line) != nil {
		return words
	}
	return "the bridge has exited: " + line.Error + "\n" + line.Hint
}

// showParked returns the list of parked rows, and what tidegate parked show says about the first.
func (s *ormApp) showParked() string {
	list, _ := s.tidegate("parked")
	first := parkedRow.FindStringSubmatch(list)
	if first == nil {
		return list
	}
	shown, _ := s.tidegate("parked", "show", first[1])
	return list + shown
}

// followHint runs the SQL and the commands that a text names. A fix may fail if the migration has gone on since it was printed.
func (s *ormApp) followHint(text string) {
	for _, sql := range printedStatement.FindAllString(text, -1) {
		s.note("  fix: %s: %v", sql, s.psql(sql))
	}
	if strings.Contains(text, "init --sql") {
		s.runInitSQL()
	}
	commands := []string{"verify --repair", "parked retry --all"}
	if retry := printedRetry.FindStringSubmatch(text); retry != nil {
		commands = append(commands, retry[1])
	}
	for _, command := range commands {
		if strings.Contains(text, "tidegate "+command) {
			command += s.withoutFinishedRows(command, text)
			out, err := s.tidegate(strings.Fields(command)...)
			s.note("  fix: tidegate %s: %v\n%s", command, err, out)
		}
	}
}

// withoutFinishedRows returns the flag that a hint advises for a repair, if verify lists the former relay's rows. Those have the ids 1 to 20.
func (s *ormApp) withoutFinishedRows(command, hint string) string {
	if command != "verify --repair" || !strings.Contains(hint, "--from-id") {
		return ""
	}
	if out, _ := s.tidegate("verify"); strings.Contains(out, "missing: public.events:1\n") {
		return " --from-id public.events:21"
	}
	return ""
}
