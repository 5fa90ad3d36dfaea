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
	// rounds is how often the driver runs recover --yes to its end, at most.
	rounds = 3
	// exitToDo is the exit code of recover if something is left to do.
	exitToDo = 3
)

// plan is the output of recover --json.
type plan struct {
	Steps []struct {
		SQL    string
		ByHand bool `json:"by_hand"`
	}
	Lost, Twice []announcement
	Done        bool
}

type announcement struct {
	Kind, Table string
	Rows        int
}

// recovery is what the plans have announced before anything was done, and what they could know.
type recovery struct {
	lost              []announcement
	twice, unexamined map[string]int  // by table, the most rows that one plan has named
	uncounted         map[string]bool // tables whose rows the bridge may send again, in an unknown number
	witnessed         bool            // something outside the stream shows how far it had got
	hadCheckpoint     bool
}

// recover does what an operator does who knows no other command.
func (s *system) recover() *recovery {
	s.markKept()
	r := &recovery{uncounted: map[string]bool{}, witnessed: s.hasWitness(), twice: map[string]int{}, unexamined: map[string]int{}, hadCheckpoint: s.hasKey(checkpoints, env.Source)}
	for round, kill := 1, s.killAt > 0; round <= rounds; round++ {
		s.announce(r)
		if kill {
			kill = !s.killRecovery()
			s.announce(r)
		}
		code, p := s.runRecover("--yes")
		if p.Done != (code == 0) {
			s.Errorf("recover --yes ends with %d, but says done: %v", code, p.Done)
		}
		if code == 0 {
			return r
		}
		s.doByHand(p)
	}
	s.Fatalf("the recovery is not done after %d rounds", rounds)
	return nil
}

// announce adds the announcements of a dry run, which must change nothing.
func (s *system) announce(r *recovery) {
	before := s.state()
	code, p := s.runRecover()
	if after := s.state(); after != before {
		s.Errorf("recover without --yes has changed\n%s\nto\n%s", before, after)
	}
	if code == exitToDo && len(p.Steps) == 0 {
		s.Errorf("recover ends with %d, and has no steps", code)
	}
	r.lost = append(r.lost, p.Lost...)
	raise(r.twice, p.Twice)
	for _, a := range p.Twice {
		r.uncounted[a.Table] = r.uncounted[a.Table] || a.Rows == 0
	}
	raise(r.unexamined, slices.DeleteFunc(p.Lost, func(a announcement) bool { return a.Kind != "not_examined" }))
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

func (s *system) doByHand(p *plan) {
	ran := false
	for _, step := range p.Steps {
		if step.ByHand && step.SQL != "" {
			s.tell("by hand: %s", step.SQL)
			leastprivilege.RunScript(s, s.Owner, step.SQL)
			ran = true
		}
	}
	if !ran {
		s.Fatal("recover --yes is not done, and prints no SQL to run")
	}
}

// runRecover runs the command with --json. It must end with 0 or exitToDo.
func (s *system) runRecover(flags ...string) (code int, p *plan) {
	dir := s.TempDir()
	config, output := filepath.Join(dir, "tidegate.yaml"), filepath.Join(dir, "output")
	s.must(os.WriteFile(config, []byte(s.Config), 0o600))
	environ := []string{"OUTPUT=" + output}
	for name, value := range s.Env {
		environ = append(environ, name+"="+value)
	}
	s.tell("tidegate recover --json %s", strings.Join(flags, " "))
	args := []string{"-c", `exec "$@" > "$OUTPUT"`, "sh", s.Program.Path(), "recover", "--json", "--config", config} // keeps the plan apart from errors
	process := testkit.Command(s, environ, "sh", append(args, flags...)...)
	code = process.Wait(s, 2*timeout)
	text, err := os.ReadFile(output)
	s.must(err)
	s.tell("exit code %d\n%s\n%s", code, bytes.Join(bytes.Fields(text), []byte(" ")), process.Log())
	s.observe()
	if code != 0 && code != exitToDo {
		s.Fatalf("recover %v ends with %d:\n%s", flags, code, process.Log())
	}
	p = &plan{}
	if err := json.Unmarshal(text, p); err != nil {
		s.Fatalf("recover %v prints no plan: %v\n%s%s", flags, err, text, process.Log())
	}
	return code, p
}

// killRecovery kills recover --yes at a line of its output. It returns false if the command only asks for a person.
func (s *system) killRecovery() bool {
	s.tell("tidegate recover --yes")
	p := s.Program.Start(s, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config, Env: s.Env})
	lines := func() int {
		_, steps, _ := strings.Cut(p.Log(), "step 1 of") // nothing is changed before
		return strings.Count(steps, "\n")
	}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(2 * timeout); p.Running() && lines() < s.killAt; <-tick.C {
		if time.Now().After(end) {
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
	s.awaitSessionsEnded()
	return code != exitToDo
}
