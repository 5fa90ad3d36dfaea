package chaos_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// fault breaks a target for a while. Faults of different targets overlap.
type fault struct {
	target, what string
	begin, end   func()
}

func (s *system) faults(random *rand.Rand) []fault {
	t, n := s.t, random.IntN(len(s.servers))
	all := []fault{
		{"PostgreSQL", "killed", func() { s.PG.Stop(t, pgcluster.Immediate) }, func() { s.PG.Start(t) }},
		{"NATS", fmt.Sprintf("server %d killed", n), func() { s.killNATS(n) }, func() { s.servers[n].Start(t) }},
	}
	if !s.shared {
		all = append(all, fault{"inbox", "stopped", func() { s.stopConsumer() }, s.consume})
	}
	b := s.bridges[random.IntN(len(s.bridges))]
	all = append(all,
		fault{b.name, "killed", func() { b.killed = true; b.Kill(t) }, func() { s.launch(b) }},
		fault{b.name, "frozen", func() { b.Signal(t, syscall.SIGSTOP) }, func() { b.Signal(t, syscall.SIGCONT) }},
	)
	return slices.Concat(all, linkFaults(b.name+" to PostgreSQL", b.pg), linkFaults(b.name+" to NATS", b.nats))
}

func (s *system) killNATS(n int) {
	s.editing.Lock()
	defer s.editing.Unlock()
	s.servers[n].Kill9(s.t)
}

func linkFaults(target string, links []*testkit.Proxy) []fault {
	each := func(do func(*testkit.Proxy)) func() {
		return func() {
			for _, link := range links {
				do(link)
			}
		}
	}
	return []fault{
		{target, "cut", each((*testkit.Proxy).Refuse), each((*testkit.Proxy).Heal)},
		{target, "silent, then delivers", each((*testkit.Proxy).Pause), each((*testkit.Proxy).Resume)},
		{target, "silent, then reset", each((*testkit.Proxy).Swallow), each((*testkit.Proxy).Cut)},
	}
}

type step struct {
	at   time.Duration
	text string
	do   func()
}

// plan returns the steps of a storm, which depend only on the seed. Most faults outlast the duplicate window.
func (s *system) plan(random *rand.Rand) []step {
	steps := schedule(random, s.faults, 7*time.Second)
	if s.shared { // half of these outlast the 5 s after which other instances take over
		steps = append(steps, schedule(random, s.instanceFaults, 10*time.Second)...)
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	return steps
}

func schedule(random *rand.Rand, faults func(*rand.Rand) []fault, longest time.Duration) (steps []step) {
	upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	brokenUntil := map[string]time.Duration{}
	for at := 2 * time.Second; at < stormLength; at += upTo(3500 * time.Millisecond) {
		all := faults(random)
		if f := all[random.IntN(len(all))]; brokenUntil[f.target] < at {
			brokenUntil[f.target] = at + upTo(longest)
			steps = append(steps, step{at, f.target + ": " + f.what, f.begin}, step{brokenUntil[f.target], f.target + ": back", f.end})
		}
	}
	return steps
}

// storm injects faults, and returns their number when all have ended.
func (s *system) storm(random *rand.Rand) int {
	var done []string
	s.t.Cleanup(func() {
		if s.t.Failed() {
			s.t.Log("the faults:\n" + strings.Join(done, "\n"))
		}
	})
	var last time.Duration
	for _, step := range s.plan(random) {
		if s.tables {
			step.at /= 7 // a run has three short storms
		}
		s.pass(step.at - last)
		last, done = step.at, append(done, time.Now().UTC().Format("15:04:05.000 ")+step.text)
		step.do()
	}
	return len(done) / 2
}
