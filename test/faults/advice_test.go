package faults_test

import (
	"regexp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// exitFound is the exit code of a command that has found a problem.
const exitFound = 3

var (
	adviceLine = regexp.MustCompile(`(?m)^(?:Next|  what to do): (.+)$`)
	// printedCommand matches a command and its flags in a sentence.
	printedCommand = regexp.MustCompile(`\btidegate ([a-z]+(?: --[a-z-]+)*)`)
	// failedCheck matches a failed check of tidegate doctor, with its fix.
	failedCheck = regexp.MustCompile(`(?m)^fail .*\n(?: .*\n)*`)
	// printedGrant matches a statement that gives a role an attribute, or a privilege on an object.
	printedGrant = regexp.MustCompile(`(?m)\b(?:GRANT .* ON|ALTER ROLE) .*;$`)
	// printedPermissions matches the permissions of a user in the configuration of nats-server.
	printedPermissions = regexp.MustCompile(`(?ms)permissions: \{$.*?^ *\}$`)
)

// adviceOf returns the step with which an output ends, or "".
func adviceOf(out string) string {
	all := adviceLine.FindAllStringSubmatch(out, -1)
	if all == nil {
		return ""
	}
	return all[len(all)-1][1]
}

// commandIn returns a call of the first command that an advice names.
func (tr *testRun) commandIn(advice string) testkit.Call {
	tr.Helper()
	found := printedCommand.FindStringSubmatch(advice)
	if found == nil {
		tr.Fatalf("the advice names no command: %q", advice)
	}
	args, _, _ := strings.Cut(found[1], " --config") // each call gets its own copy of the file
	return testkit.Call{Args: strings.Fields(args), Config: tr.Config, Env: tr.Env}
}

// follow runs the first command that an advice names, and returns its output. That must not send the user to the same command at once.
func (tr *testRun) follow(advice string, wantCode int) string {
	tr.Helper()
	code, out := tr.Program.Run(tr, patience, tr.commandIn(advice))
	if code != wantCode {
		tr.Fatalf("the advice %q ends with %d, want %d: %s", advice, code, wantCode, out)
	}
	command, next := printedCommand.FindString(advice), adviceOf(out)
	if strings.HasPrefix(next, command) && printedCommand.FindString(next) == command {
		tr.Fatalf("the advice %q leads back to itself: %s", advice, out)
	}
	return out
}

// awaitAdvice waits until the next step of tidegate status matches some words, and returns it. The step may change while the bridge
// notices a fault. If it is no command, the words name what the test does next.
func (tr *testRun) awaitAdvice(words string) (advice string) {
	tr.Helper()
	testkit.Eventually(tr, patience, func() bool {
		before := advice
		advice = adviceOf(tr.status(tr.bridge))
		if advice != before {
			tr.Logf("round %d: status advises: %s", tr.round, advice)
		}
		return regexp.MustCompile(words).MatchString(advice)
	}, "status advises %q", words)
	return advice
}

// diagnose follows tidegate status to the doctor, and returns its output. A failed check must name the cause.
func (tr *testRun) diagnose(cause string) string {
	tr.Helper()
	return tr.followToCause(tr.awaitAdvice("tidegate doctor"), cause)
}

// followToStoppedNATS checks that status names NATS, or leads to a check that does. That depends on what has failed first in the bridge.
func (tr *testRun) followToStoppedNATS() {
	tr.Helper()
	advice := tr.awaitAdvice("check that NATS is running|tidegate doctor")
	if printedCommand.MatchString(advice) {
		tr.followToCause(advice, "nats-connect")
	}
}

func (tr *testRun) followToCause(advice, cause string) string {
	tr.Helper()
	out := tr.follow(advice, exitFound)
	failed := strings.Join(failedCheck.FindAllString(out, -1), "")
	if !strings.Contains(failed, cause) {
		tr.Fatalf("status leads to a command that does not see %q: %s", cause, out)
	}
	return out
}

// fixesIn returns the fixes of one kind that the doctor has printed.
func (tr *testRun) fixesIn(out string, kind *regexp.Regexp) string {
	tr.Helper()
	fixes := kind.FindAllString(out, -1)
	if fixes == nil {
		tr.Fatalf("no fix matches %s: %s", kind, out)
	}
	return strings.Join(fixes, "\n") + "\n"
}

// followToPlan follows the error with which a bridge has ended. That must lead to a plan, and to the command that carries it out.
func (tr *testRun) followToPlan(ended *testkit.Process) {
	tr.Helper()
	plan := tr.follow(adviceOf(ended.Log()), exitFound)
	if !strings.Contains(adviceOf(plan), "tidegate recover --yes") {
		tr.Fatalf("the error leads to no plan: %s", plan)
	}
}

// restoreAsAdvised takes the step that tidegate accept has printed, and starts the bridge. Every row that is still in its table must
// then be in the stream, and status must say OK. If published rows are deleted, nothing can be restored, and starting is the only step.
func restoreAsAdvised(tr *testRun) {
	if tr.Mode != env.Delete || tr.afterAccept != "start the bridge" {
		recovered := tr.follow(tr.afterAccept, 0)
		missing := tr.Compare(tr).Missing
		if missing > 0 && tr.Mode != env.Delete {
			tr.Errorf("%d rows are still missing after the advice %q: %s", missing, tr.afterAccept, recovered)
		}
	}
	tr.bridge = tr.Start(tr)
	testkit.Eventually(tr, patience, func() bool {
		_, level := tr.signals(tr.bridge)
		return level == "OK"
	}, "status says OK")
}

// startAsAdvised starts the bridge, which must be the first command that the advice names.
func (tr *testRun) startAsAdvised(advice string) {
	tr.Helper()
	if tr.commandIn(advice).Args[0] != "run" {
		tr.Fatalf("the advice does not start the bridge: %q", advice)
	}
	tr.bridge = tr.Launch(tr)
}

// followToParkedRows follows tidegate status to the list of parked rows.
func (tr *testRun) followToParkedRows() {
	tr.Helper()
	if out := tr.follow(tr.awaitAdvice("tidegate parked"), 0); !strings.Contains(out, "sick") {
		tr.Fatalf("status leads to a command that sees no parked row: %s", out)
	}
}
