package recoveries_test

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// NATS goes back with its buckets while all pollers are down. The operator recovers only if a bridge reports a gap. Each seed draws the
// table, the replicas, how they end, and whether the backup has messages.
func TestARestoreBesideStoppedPollersIsReported(t *testing.T) {
	t.Parallel()
	first, seeds := setting(t, "SEED", 1), uint64(1)
	if os.Getenv(allEnv) != "" {
		seeds = setting(t, "SEEDS", 6)
	}
	part := testkit.PartOf(t)
	for seed := first; seed < first+seeds; seed++ {
		name := fmt.Sprint("stopped-pollers-", seed)
		part.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, history{name: name, kind: "poll", fix: func(v *variant) {
				*v = variant{mode: env.Mark, replicas: v.replicas, mapped: v.mapped, undated: v.undated, leastRights: v.leastRights}
			}}, seed)
			defer s.close()

			s.pollAndEnd(3 * s.random.IntN(3))
			s.natsCopy = s.NATS.Backup(s)
			s.reconnect()
			s.pollAndEnd(1 + s.random.IntN(30))
			s.tell("incident: NATS is restored")
			s.NATS.Restore(s, s.natsCopy)
			s.reconnect()
			s.observeDestruction()

			s.write(s.main, 1+s.random.IntN(30), ordinary)
			s.startActive()
			s.awaitLog(0, "a gap is open")
			s.awaitMarked()
			s.recoverAsPrinted()
			s.stopBridges(syscall.SIGTERM)
			s.pollAndEnd(1)
			s.wantNoGap()
			s.wantEachOnce()
		})
	}
}

// pollAndEnd lets the replicas publish and mark some new rows, and then stops or kills them.
func (s *system) pollAndEnd(rows int) {
	s.startActive()
	if rows > 0 {
		s.write(s.main, rows, ordinary)
	}
	s.awaitMarked()
	signal := syscall.SIGTERM
	if s.choose("stopped", "stopped", "killed") == "killed" {
		signal = syscall.SIGKILL
	}
	s.stopBridges(signal)
}

func (s *system) awaitMarked() {
	testkit.Drain(s, timeout, func() int {
		return testkit.Value[int](s, s.URL, "SELECT count(*) FROM "+s.main.name+" WHERE "+s.main.mark()+" IS NULL")
	}, "every row is marked")
}
