package recoveries_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

const (
	// rounds is how often the driver does the steps that recover --yes leaves to it, at most.
	rounds = 4
	// exitToDo is the exit code of recover if something is left to do.
	exitToDo = 3
)

// plan is the output of recover --json.
type plan struct {
	Happened []struct{ Kind, What string }
	Steps    []struct {
		Kind, What, SQL string
		ByHand          bool `json:"by_hand"`
	}
	Lost, Twice []announcement
	Done        bool
	Published   int
}

// has reports whether the plan has a step of a kind.
func (p *plan) has(kind string) bool {
	for _, step := range p.Steps {
		if step.Kind == kind {
			return true
		}
	}
	return false
}

// waitsToCount reports whether the plan says that it can count rows only after another process has ended.
func (p *plan) waitsToCount() bool {
	waits := len(p.Steps) > 0 && p.Steps[0].Kind == "wait"
	return waits && len(ofKind(p.Lost, "not_compared")) > 0
}

type announcement struct {
	Kind, Table, What string
	Rows              int
}

// recovery is what the plans have announced, and what they could know.
type recovery struct {
	lost              []announcement
	twice, unexamined map[string]int  // by table, the most rows that one plan has named
	doneBefore        map[string]int  // the same for rows that count as done before a takeover
	uncounted         map[string]bool // tables whose rows the bridge may send again, in an unknown number
	witnessed         bool            // something outside the stream shows how far it had got
	hadCheckpoint     bool
}

func newRecovery(witnessed, hadCheckpoint bool) *recovery {
	return &recovery{
		uncounted: map[string]bool{}, twice: map[string]int{}, unexamined: map[string]int{}, doneBefore: map[string]int{},
		witnessed: witnessed, hadCheckpoint: hadCheckpoint,
	}
}

// recover does what an operator does who knows no other command.
func (s *system) recover() *recovery {
	s.markKept()
	r := newRecovery(s.witnessed, s.hasKey(checkpoints, env.Source))
	kill, round := s.killAt > 0, 0
	follow := func(p *plan) {
		if !s.doByHand(p) {
			return
		}
		if round++; round == rounds {
			s.Fatalf("the recovery is not done after %d rounds", rounds)
		}
	}
	// An operator does not confirm a plan that says to wait, and to read it again.
	mayConfirm := func() bool {
		p := s.announce(r)
		if p.waitsToCount() {
			follow(p)
			return false
		}
		return true
	}

	testkit.Eventually(s, 2*timeout, func() bool {
		if !mayConfirm() {
			return false
		}
		s.limit.armed.Store(true)
		if kill {
			kill = !s.killRecovery(r)
			if !mayConfirm() {
				return false
			}
		}
		code, p := s.runRecover("--yes")
		r.addLosses(p) // the last comparison can show more of them
		if code == 0 && !p.Done {
			s.Error("recover --yes ends with 0, but is not done")
		}
		if code != 0 {
			follow(p)
		}
		return code == 0
	}, "the recovery is done")
	s.wantOvertaken()
	s.wantChosenWay(r)
	s.wantNothingMissing()
	s.publishDoneBefore(r)
	return r
}

// publishDoneBefore runs the command that the plan names for rows whose marks it takes for those of another program. It may do so only
// after NATS has lost its records, and only in a table that migrate has not created.
func (s *system) publishDoneBefore(r *recovery) {
	for _, o := range s.outboxes() {
		if r.doneBefore[o.name] == 0 || o == plainOutbox || !s.history.has(natsWiped) && !s.history.has(parkedDeleted) {
			continue
		}
		first := s.rows[slices.IndexFunc(s.rows, func(r *row) bool { return r.outbox == o && r.kept })]
		s.runJSON(new(any), "verify", "--repair", "--from-id", o.name+":"+first.id)
		r.twice[o.name] += r.doneBefore[o.name]
	}
}

// wantNothingMissing checks what exit code 0 of recover --yes promises: no gap is open, and verify finds no row missing.
func (s *system) wantNothingMissing() {
	s.collect()
	s.recovered = len(s.rows)
	s.wantNoGap()
	if !s.bridges.isUp() { // verify waits for a bridge
		s.startActive()
	}
	if s.isQueue() || s.mode == env.Delete || s.rowsDeleted && !s.quietOutbox {
		return // verify has nothing to compare
	}
	var found struct {
		Tables []struct {
			Table   string
			Missing int
			LeftOut int `json:"left_out"`
		}
	}
	s.runJSON(&found, "verify")
	for _, t := range found.Tables {
		if t.Missing+t.LeftOut > 0 {
			s.Errorf("recover --yes has ended with 0, but verify finds %d rows of %s missing, and %d left out", t.Missing, t.Table, t.LeftOut)
		}
	}
}

func (s *system) wantNoGap() {
	if s.HasOpenGap(s) {
		s.Error("a gap is open")
	}
}

// announce adds the announcements of a dry run, which must change nothing. That shows only while no bridge runs.
func (s *system) announce(r *recovery) *plan {
	before := s.state()
	code, p := s.runRecover()
	s.planned = true
	if after := s.state(); after != before && !s.bridges.isUp() {
		s.Errorf("recover without --yes has changed\n%s\nto\n%s", before, after)
	}
	if code == exitToDo && len(p.Steps) == 0 {
		s.Errorf("recover ends with %d, and has no steps", code)
	}
	r.add(p)
	return p
}

// add adds the announcements of a dry run. Only that can announce a repeat, because the operator decides before --yes.
func (r *recovery) add(p *plan) {
	r.addLosses(p)
	raise(r.twice, p.Twice)
	for _, a := range p.Twice {
		r.uncounted[a.Table] = r.uncounted[a.Table] || a.Rows == 0
	}
}

// addLosses adds what a plan does not restore or examine.
func (r *recovery) addLosses(p *plan) {
	r.lost = append(r.lost, p.Lost...)
	raise(r.unexamined, ofKind(p.Lost, "not_examined"))
	raise(r.doneBefore, ofKind(p.Lost, "done_before"))
}

func ofKind(all []announcement, kind string) []announcement {
	return slices.DeleteFunc(slices.Clone(all), func(a announcement) bool { return a.Kind != kind })
}

// raise raises the number of each table to the sum of its announced rows.
func raise(most map[string]int, announced []announcement) {
	sums := map[string]int{}
	for _, a := range announced {
		sums[a.Table] += a.Rows
		most[a.Table] = max(most[a.Table], sums[a.Table])
	}
}

// state describes streams, buckets, slots and publications.
func (s *system) state() string {
	lines := testkit.Column[string](s, s.URL, `SELECT concat_ws(' ', slot_name, confirmed_flush_lsn) FROM pg_replication_slots
		UNION ALL SELECT p::text FROM pg_publication p UNION ALL SELECT p::text FROM pg_publication_tables p`)
	streams := s.JS.ListStreams(s.Context())
	for info := range streams.Info() {
		config, err := json.Marshal(info.Config)
		s.must(err)
		lines = append(lines, fmt.Sprintf("%s: %d messages from %d to %d, %s", info.Config.Name, info.State.Msgs, info.State.FirstSeq, info.State.LastSeq, config))
	}
	s.must(streams.Err())
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// doByHand does the steps that a plan leaves to a person. It returns false if they only say to wait.
func (s *system) doByHand(p *plan) (acted bool) {
	waits := false
	for _, step := range p.Steps {
		switch {
		case !step.ByHand:
		case step.SQL != "":
			s.tell("by hand: %s", step.SQL)
			leastprivilege.RunScript(s, s.Owner, step.SQL)
			acted = true
		case step.Kind != "wait":
			s.Fatalf("the operator cannot do this step: %s", step.What)
		case strings.Contains(step.What, "stop ") && s.bridges.isUp():
			s.tell("by hand: %s", step.What)
			s.stopBridges(syscall.SIGTERM)
			acted = true
		default:
			waits = true
		}
	}
	if !acted && !waits {
		s.Fatal("recover --yes is not done, and prints no step for a person")
	}
	return acted
}

func (s *system) runRecover(flags ...string) (code int, p *plan) {
	p = &plan{}
	return s.runJSON(p, append([]string{"recover"}, flags...)...), p
}

// runJSON runs a command with --json, and reads its output into result. It must end with 0 or exitToDo.
func (s *system) runJSON(result any, command ...string) (code int) {
	dir := s.TempDir()
	config, output := filepath.Join(dir, "tidegate.yaml"), filepath.Join(dir, "output")
	s.must(os.WriteFile(config, []byte(s.Config), 0o600))
	environ := []string{"OUTPUT=" + output}
	for name, value := range s.Env {
		environ = append(environ, name+"="+value)
	}
	line := strings.Join(command, " ")
	s.tell("tidegate %s --json", line)
	args := []string{"-c", `exec "$@" > "$OUTPUT"`, "sh", s.Program.Path()} // keeps the result apart from errors
	process := testkit.Command(unlogged{s.TB}, environ, "sh", slices.Concat(args, command, []string{"--json", "--config", config})...)
	code = process.Wait(s, 2*timeout)
	text, err := os.ReadFile(output)
	s.must(err)
	s.tell("exit code %d\n%s\n%s", code, bytes.Join(bytes.Fields(text), []byte(" ")), process.Log())
	s.observe()
	if code != 0 && code != exitToDo {
		s.Fatalf("%s ends with %d:\n%s", line, code, process.Log())
	}
	if err := json.Unmarshal(text, result); err != nil {
		s.Fatalf("%s prints no result: %v\n%s%s", line, err, text, process.Log())
	}
	return code
}

// killRecovery kills recover --yes at a line of its output. It returns false if the command only asks for a person.
func (s *system) killRecovery(r *recovery) bool {
	s.tell("tidegate recover --yes")
	p := s.Program.Start(s, testkit.Call{Args: []string{"recover", "--yes", "--log-level=info"}, Config: s.Config, Env: s.Env})
	lines := func() int {
		_, steps, _ := strings.Cut(p.Log(), "\nSteps:") // nothing is changed before
		return strings.Count(steps, "\n")
	}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for deadline := testkit.NewDeadline(2 * timeout); p.Running() && lines() < s.killAt; <-tick.C {
		if deadline.Passed(1) {
			s.Fatal("recover --yes does not end")
		}
	}
	if p.Running() {
		_ = syscall.Kill(p.PID(), syscall.SIGKILL) // it may just have ended
	}
	code := p.Wait(s, timeout)
	s.tell("exit code %d\n%s", code, p.Log())
	if code > 0 && code != exitToDo {
		s.Fatalf("recover --yes ends with %d:\n%s", code, p.Log())
	}
	if !s.bridges.isUp() {
		s.AwaitSessionsEnded(s)
	}
	if code == exitToDo {
		return false
	}
	s.wantRepeatsCounted(r)
	return true
}
