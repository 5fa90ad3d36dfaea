package recoveries_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const (
	// otherName is the name under which half of the cells start again.
	otherName = "shop"
	// earlierRows is how many rows a cell publishes in its first life.
	earlierRows = 3
)

// fewCells are the cells that run without allEnv.
var fewCells = []string{
	"wal-own-other-name-without-slot-checkpoint-parked",
	"poll-foreign-same-name-without-stream-parked",
}

// A source publishes, stops, loses some of its traces, and starts again. The operator does only what the bridge prints.
func TestSecondStartWithAnythingAbsent(t *testing.T) {
	t.Parallel()
	chosen := cells()
	if os.Getenv(allEnv) == "" {
		chosen = slices.DeleteFunc(chosen, func(c cell) bool { return !slices.Contains(fewCells, c.name) })
		if len(chosen) != len(fewCells) {
			t.Fatalf("only %d of these cells exist: %v", len(chosen), fewCells)
		}
	}
	part := testkit.PartOf(t)
	for _, c := range chosen {
		part.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, c.history, 1)
			defer s.close()
			s.liveFirstLife()
			for _, loss := range c.incidents {
				loss.cause(s)
			}
			s.write(s.main, 2, ordinary)
			if c.renamed {
				s.secondName = otherName
				s.rename(env.Source, otherName)
			}
			bridge := s.startAsPrinted()
			last := s.write(s.main, 1, ordinary)
			testkit.Eventually(s, timeout, func() bool {
				s.observe()
				return len(last.messages) > 0
			}, "a new row is published")
			if strings.Contains(bridge.Log(), "tidegate recover") {
				s.recoverAsPrinted()
			}
			s.awaitPublished()
			env.Stop(s, bridge)
			s.wantEachOnce()
		})
	}
}

// cell is a history whose incidents each remove one trace of the source.
type cell struct {
	history
	renamed bool
}

func cells() []cell {
	noSlot := incident{name: "slot", cause: dropSlot}
	noStream := incident{name: "stream", cause: deleteStream}
	noCheckpoint := incident{name: "checkpoint", cause: func(s *system) { s.deleteBucket(checkpoints) }}
	noParked := incident{name: "parked", cause: func(s *system) { s.deleteBucket(parkedRows) }}
	return slices.Concat(cellsOf("wal", env.Slot, noSlot, noStream, noCheckpoint, noParked), cellsOf("poll", env.Mark, noStream, noParked))
}

func cellsOf(kind string, mode env.Mode, losses ...incident) (all []cell) {
	for _, absent := range subsets(losses) {
		state := "without-" + names(absent, "-")
		if len(absent) == 0 {
			state = "complete"
		}
		for _, table := range []string{"own", "foreign"} {
			plain := func(v *variant) { *v = variant{mode: mode, replicas: 1, mapped: table == "foreign"} }
			for _, naming := range []string{"same-name", "other-name"} {
				name := strings.Join([]string{kind, table, naming, state}, "-")
				all = append(all, cell{history{name, kind, absent, plain}, naming == "other-name"})
			}
		}
	}
	return all
}

func subsets(of []incident) [][]incident {
	all := [][]incident{nil}
	for _, i := range of {
		for _, without := range all {
			all = append(all, append(slices.Clone(without), i))
		}
	}
	return all
}

// liveFirstLife publishes some rows, and stops the bridge when NATS would no longer hide a repeat of them.
func (s *system) liveFirstLife() {
	s.startActive()
	s.write(s.main, earlierRows, ordinary)
	s.awaitPublished()
	testkit.AwaitForgottenIDs(s, s.JS, env.Stream)
	s.stopBridges(syscall.SIGTERM)
}

func (s *system) rename(from, to string) {
	s.tell("source.name: %s", to)
	s.Config = strings.Replace(s.Config, "{name: "+from, "{name: "+to, 1)
}

// startAsPrinted starts a bridge, and follows the advice of each refusal, until one is active.
func (s *system) startAsPrinted() *testkit.Process {
	active := regexp.MustCompile(`"msg":"(streaming|polling)"`)
	for range rounds {
		p := s.Program.Start(unlogged{s.TB}, testkit.Call{Args: []string{"run"}, Config: s.Config, Env: s.Env})
		testkit.Eventually(s, timeout, func() bool { return !p.Running() || active.MatchString(p.Log()) }, "the bridge starts or ends")
		log := strings.TrimSpace(p.Log())
		s.tell("tidegate run\n%s", log)
		if p.Running() {
			return p
		}
		s.AwaitSessionsEnded(s)
		s.follow(log[strings.LastIndexByte(log, '\n')+1:])
	}
	s.Fatalf("the start is still refused after %d fixes", rounds)
	return nil
}

// follow does what a refusal advises.
func (s *system) follow(refusal string) {
	switch {
	case strings.Contains(refusal, "name: "+env.Source):
		s.rename(otherName, env.Source)
	case strings.Contains(refusal, "set slot.snapshot to skip"):
		s.Env["TIDEGATE_SLOT_SNAPSHOT"] = "skip"
	case strings.Contains(refusal, "tidegate recover"):
		s.recoverAsPrinted()
	case strings.Contains(refusal, "set slot.snapshot to publish"):
		s.Env["TIDEGATE_SLOT_SNAPSHOT"] = "publish"
	default:
		s.Fatalf("the operator finds no fix in: %s", refusal)
	}
}

// recoverAsPrinted runs recover --yes and the steps that it leaves to a person. It returns the last plan.
func (s *system) recoverAsPrinted() *plan {
	for range rounds {
		code, p := s.runRecover("--yes")
		if code == 0 {
			return p
		}
		s.doByHand(p)
	}
	s.Fatalf("the recovery is not done after %d rounds", rounds)
	return nil
}

// wantEachOnce checks that the stream holds one message of each row.
func (s *system) wantEachOnce() {
	s.observeAll()
	for _, r := range s.rows {
		var ids []string
		for _, m := range r.messages {
			if m.held {
				ids = append(ids, m.id)
			}
		}
		if len(ids) != 1 {
			s.Errorf("the stream holds %s %d times: %v", r, len(ids), ids)
		}
	}
}
